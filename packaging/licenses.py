"""Prints the licences of the crates that the program contains, and lists them in a CSV file.

Run it in the checkout: python3 packaging/licenses.py FILE
"""

import csv
import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

PREFIXES = ("LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE", "UNLICENSE")
COLUMNS = ["name", "version", "license", "repository"]


def output(command: str) -> str:
    return subprocess.check_output(command.split(), text=True)


def license_files(folder: Path) -> list[Path]:
    """Includes subfolders, where crates such as libmimalloc-sys keep their C libraries."""
    files = (path for path in folder.rglob("*") if path.name.upper().startswith(PREFIXES))
    return sorted(path for path in files if path.is_file() and path.suffix != ".rs")


def main() -> None:
    host = output("rustc --print host-tuple").strip()
    selection = "--locked --features otlp"
    tree = output(f"cargo tree {selection} --edges normal,no-proc-macro --prefix none")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = output(f"cargo metadata {selection} --format-version 1 --filter-platform {host}")

    print("Stator contains these crates. Their source code is published under the same names.\n")
    crates_by_text = defaultdict(list)
    rows = [COLUMNS]
    for package in json.loads(metadata)["packages"]:
        crate = f"{package['name']} v{package['version']}"
        # The workspace's own crates have no source.
        if crate in linked and package["source"]:
            print(f"{crate}: {package['license']}, {package['repository'] or 'no repository'}")
            rows.append([package[column] for column in COLUMNS])
            for path in license_files(Path(package["manifest_path"]).parent):
                crates_by_text[path.read_text(errors="replace").strip()].append(crate)
    for text, crates in crates_by_text.items():
        print(f"\n{'=' * 80}\n{', '.join(dict.fromkeys(crates))}\n\n{text}")
    with open(sys.argv[1], "w", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows(rows)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Translates the commands that released manuals name into arguments of run.sh.

The command's name is that of a link to this file, or else the first argument.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path

OWN = Path(__file__).resolve()
PAGE = ["--write", "--strict"]
SDK_ROWS = {
    "put": "http-put",
    "get": "http-get",
    "latency": "http-latency",
    "client": "paired-cluster",
    "embedded": "paired-embedded",
}


def or_rows(arguments: list[str], *rows: str) -> list[str]:
    """Adds these rows, unless the arguments name one."""
    pairs = zip(["", *arguments], arguments, strict=False)
    names_row = any(it[:1].isalpha() and before != "--old" for before, it in pairs)
    return arguments if names_row else [*rows, *arguments]


def with_programs(command: str, arguments: list[str]) -> list[str]:
    """Translates a command whose positional arguments are programs."""
    parser = argparse.ArgumentParser(command)
    if command == "paired.py":
        parser.add_argument("old")
        parser.add_argument("--deployments", nargs="+", default=["embedded", "cluster"])
        parser.add_argument("--workloads", nargs="+", default=["get", "put"])
    parser.add_argument("program")
    parser.add_argument("--tenfold", action="store_true")
    for name in ("rounds", "turns", "clients", "records", "repeats", "tables"):
        parser.add_argument(f"--{name}", type=int)
    given = vars(parser.parse_args(arguments))
    rows = [command.removesuffix("-cost.py")]
    if command == "paired.py":
        rows = [f"paired-{it.replace('_', '-')}" for it in given.pop("deployments")]
        given["workloads"] = ",".join(given["workloads"])
    if command == "backup-cost.py":
        rows += ["load", "pitr"] if given["rounds"] != 0 else []
        rows += ["backup-large"] if given.pop("tenfold") else []
    return rows + [f"--{name}={value}" for name, value in given.items() if value]


def translate(command: str, arguments: list[str]) -> list[str]:
    match [command, *arguments]:
        case _ if "--help" in arguments:
            return ["--help"]
        case ["bars.sh", "--small", *rest]:
            return ["--quick", "--debug", *or_rows(rest, "smoke")]
        case ["bars.sh", *rest]:
            return [*PAGE, *or_rows(rest, "bars")]
        case ["soak.sh", *rest]:
            return [*PAGE, "soak", *rest]
        case ["compare.sh", "--sdks", *rest]:
            return or_rows([SDK_ROWS.get(it, it) for it in rest], "sdks")
        case ["compare.sh", "--transactions", *rest]:
            return translate(command, ["--sdks", "transactions", "transfer", *rest])
        case ["compare.sh", *rest]:
            slow = ["growth", "building", "log"] if "--all" in rest else []
            rest = ["puts" if it == "--puts" else it for it in rest if it != "--all"]
            return [*PAGE, *or_rows(rest, "compare", *slow)]
        case ["compare-local.sh", *rest]:
            subprocess.run([OWN.with_name("install-emulators.sh")], check=True)
            return ["local", *rest]
        case _:
            return with_programs(command, arguments)


if __name__ == "__main__":
    called, *words = sys.argv[1:] if Path(sys.argv[0]).name == OWN.name else sys.argv
    script = str(OWN.with_name("run.sh"))
    os.execv(script, [script, *translate(Path(called).name, words)])

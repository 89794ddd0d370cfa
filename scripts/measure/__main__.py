"""Measures Stator as the SDKs use it, and prints each result beside its target.

STATOR=PROGRAM uses a release build that exists already. The data is kept below TMPDIR, which must
be on a disk. The exit code is 1 if a measurement fails, and 0 even if a target is missed.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from . import etcd, experiments, postgres, shop, table
from .processes import Failure, run

ROOT = Path(__file__).resolve().parents[2]
RELEASE = "3018f681"
# scripts/release/upgrade.sh uses the same worktree, for a debug build.
RELEASE_TREE = f"target/released/{RELEASE}"
RELEASE_PROGRAM = f"{RELEASE_TREE}/target/release/stator"


def positive(text: str) -> int:
    if not text.isdigit() or int(text) == 0:
        raise argparse.ArgumentTypeError(f'invalid number "{text}": expected 1 or more')
    return int(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/compare.sh --sdks", description=__doc__)
    add = parser.add_argument
    rows = f"{', '.join(table.ROWS)}, or shop for those from shop-query to shop-disk"
    add("rows", nargs="*", metavar="ROW", help=f"run only these rows: {rows}")
    add("--old", metavar="PROGRAM", help=f"compare with this build [default: {RELEASE_PROGRAM}]")
    add("--rounds", type=positive, metavar="N", help="run this many rounds [default: 3]")
    add("--seconds", type=positive, metavar="N", help="measure a turn for this long [default: 4]")
    add("--latency-seconds", type=positive, metavar="N", help="the same for latency [default: 60]")
    add("--quick", action="store_true", help="try the rows: few records, one round of one second")
    add("--short", action="store_true", help="run two rounds with turns of two seconds")
    options = parser.parse_intermixed_args()
    options.rows = [row for it in options.rows for row in (shop.GROUP if it == "shop" else [it])]
    for row in set(options.rows) - set(table.ROWS):
        parser.error(f'invalid row "{row}": expected one of {rows}')
    for source, program in (("--old", options.old), ("STATOR", os.environ.get("STATOR"))):
        if program and not shutil.which(program):
            parser.error(f'cannot run "{program}" (from {source})')
    return options


def release_build() -> Path:
    if program := os.environ.get("STATOR"):
        return Path(shutil.which(program) or program).absolute()
    build = ["cargo", "build", "--target-dir", "target", "--release"]
    if subprocess.run(build, cwd=ROOT, check=False).returncode != 0:
        sys.exit("cannot build the program")
    return ROOT / "target/release/stator"


def create_lab(options: argparse.Namespace) -> experiments.Lab:
    old = Path(shutil.which(options.old or "") or ROOT / RELEASE_PROGRAM).absolute()
    missing = {}
    if not etcd.is_installed():
        missing[experiments.ETCD] = "etcd is not installed: apt-get install etcd-server"
    if not postgres.is_installed():
        missing[experiments.POSTGRES] = "PostgreSQL is not installed: apt-get install postgresql"
    if not old.exists():
        missing[experiments.OLD] = (
            f"there is no release build of {RELEASE}: pass --old PROGRAM, or run"
            f" `git worktree add --detach {RELEASE_TREE} {RELEASE};"
            f" (cd {RELEASE_TREE} && cargo build --release --target-dir target)`"
        )
    elif "transact" not in run([old, "--help"]):
        missing[shop.OLD_TRANSACTIONS] = "the old build has no transactions: pass a later one"
    return experiments.Lab(
        program=release_build(),
        old=old,
        rounds=options.rounds or (1 if options.quick else 2 if options.short else 3),
        seconds=options.seconds or (1 if options.quick else 2 if options.short else 4),
        latency_seconds=options.latency_seconds or (1 if options.quick else 60),
        is_quick=options.quick,
        missing=missing,
    )


def describe(lab: experiments.Lab) -> str:
    versions = {
        experiments.NEW: lambda: run([lab.program, "--version"]).strip(),
        experiments.OLD: lambda: "old: " + run([lab.old, "--version"]).strip(),
        experiments.ETCD: etcd.version,
        experiments.POSTGRES: postgres.version,
    }
    installed = "; ".join(versions[name]() for name in versions if name not in lab.missing)
    return (
        f"{installed}\n{len(os.sched_getaffinity(0))} cores, {lab.records:,} records,"
        f" {shop.order_count(lab):,} orders,"
        f" rounds: {lab.rounds}, turns of {lab.seconds} s ({lab.latency_seconds} s for latency)"
    )


def measure(lab: experiments.Lab, rows: set[str]) -> bool:
    """Runs the experiments for these rows, even after one has failed. Returns whether all ran."""
    succeeded = True
    for offered, experiment in (experiments.EXPERIMENTS | shop.EXPERIMENTS).items():
        if chosen := rows.intersection(offered):
            name, start = " ".join(it for it in offered if it in chosen), time.monotonic()
            print(f"== {name}", file=sys.stderr)
            try:
                with tempfile.TemporaryDirectory(prefix="stator-compare-") as folder:
                    experiment(lab, chosen, Path(folder))
            except (Failure, OSError) as failure:
                print(f"error: {failure}", file=sys.stderr)
                succeeded = False
            print(f"== {name} took {time.monotonic() - start:.0f} s", file=sys.stderr)
    return succeeded


def main() -> int:
    options = parse_options()
    lab = create_lab(options)
    targets = [it for it in table.TARGETS if it.row in (options.rows or table.ROWS)]
    for advice in filter(None, dict.fromkeys(it.advice(lab) for it in targets)):
        rows = dict.fromkeys(it.row for it in targets if it.advice(lab) == advice)
        print(f"skipping targets of {', '.join(rows)}: {advice}", flush=True)
    description = describe(lab)
    # SIGTERM also stops the servers and deletes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        code = 0 if measure(lab, {it.row for it in targets if not it.advice(lab)}) else 1
    except KeyboardInterrupt:
        print("interrupted: the results are incomplete")
        code = 130
    print("", description, "", table.figures(lab), "", table.verdicts(targets, lab), sep="\n")
    return code


if __name__ == "__main__":
    sys.exit(main())

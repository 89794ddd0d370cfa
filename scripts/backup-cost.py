#!/usr/bin/env python3
"""Measures what backups cost on three nodes.

It times backups and restores of one table, and `stator load`. Then puts run with and without
recovery, in turns. With --tenfold, the table then grows to ten times its size, and is backed up
and restored once more. The store is a folder on the nodes' disk.
"""

import argparse
import os
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from measure import stator
from measure.bench import Load, Sample
from measure.builds import alternate
from measure.processes import Failure, run, wait_until_idle

CLEANUP_SECONDS = 300


def used_mib(pid: int) -> int:
    """The memory of a process, without freed pages that the system can take back."""
    words = Path(f"/proc/{pid}/smaps_rollup").read_text().split()
    return (int(words[words.index("Rss:") + 1]) - int(words[words.index("LazyFree:") + 1])) >> 10


class Table:
    """The table of `stator bench`."""

    def __init__(self, nodes: stator.Nodes, store: Path, records: int) -> None:
        self.nodes, self.store, self.records, self.peak_mib = nodes, store, records, 0
        nodes.client().fill(records)
        self.name = self.command("table", "list").split()[0]

    def command(self, *arguments: str) -> str:
        return run([self.nodes.program, *arguments, f"--endpoints={self.nodes.endpoints[0]}"])

    def delete_backup(self, name: str) -> None:
        """Deletes the only backup. Waits for its objects, whose removal would slow the next turn."""
        self.command("backup", "delete", name, "--yes")
        deadline = time.monotonic() + CLEANUP_SECONDS
        while any(files for folder, _, files in os.walk(self.store) if "/archives/" in folder):
            if time.monotonic() > deadline:
                raise Failure(f"{self.store} still has objects of the backup {name}")
            time.sleep(0.2)

    def timed(self, *arguments: str) -> float:
        begun = time.monotonic()
        self.command(*arguments)
        return time.monotonic() - begun

    def seconds(self, *arguments: str) -> float:
        """Times a command on idle nodes, and notes their memory meanwhile."""
        wait_until_idle()
        with ThreadPoolExecutor() as pool:
            ended = pool.submit(self.timed, *arguments)
            while wait([ended], timeout=0.5).not_done:
                self.peak_mib = max(self.peak_mib, *map(used_mib, self.nodes.pids))
        return ended.result()

    def backup_and_restore(self, repeats: int) -> tuple[float, float]:
        """Returns the median seconds of a backup and of a restore."""
        backups, restores = [], []
        for _ in range(repeats):
            backups.append(self.seconds("backup", "create", self.name, "--name=first"))
            restores.append(self.seconds("restore", "--backup=first", "--as=copy"))
            self.command("table", "delete", "copy", "--yes", "--wait")
            self.delete_backup("first")
        print(f"{self.records:,} items")
        for name, times in [("backup", backups), ("restore", restores)]:
            each = ", ".join(f"{it:.1f}" for it in times)
            print(f"{name}: {statistics.median(times):.1f} s ({each})")
        print(f"peak memory of a node (at most 512 MiB): {self.peak_mib} MiB", flush=True)
        return statistics.median(backups), statistics.median(restores)

    def time_load(self) -> None:
        with tempfile.TemporaryDirectory() as scratch:
            self.command("dump", self.name, f"--out={scratch}/dump")
            print(f"load: {self.seconds('load', 'copy', f'{scratch}/dump'):.1f} s", flush=True)
        self.command("table", "delete", "copy", "--yes", "--wait")

    def puts(self) -> Sample:
        sample = self.nodes.http().measure(Load("put", self.records, seconds=4))
        if sample.errors:
            print(f"{sample.errors} puts have failed: {sample.messages}", flush=True)
        return sample

    def with_recovery(self) -> Sample:
        self.command("table", "update", self.name, "--recovery=1")
        # This waits for the first copy.
        self.command("backup", "create", self.name, "--name=base")
        sample = self.puts()
        self.command("table", "update", self.name, "--recovery=off")
        self.delete_backup("base")
        return sample


def compare_puts(table: Table, rounds: int) -> None:
    rates: list[list[float]] = [[], []]
    for number in range(rounds):
        for at, measure in alternate(list(enumerate([table.puts, table.with_recovery])), number):
            wait_until_idle()
            rates[at].append(measure().rate)
    ratios = [new / old for old, new in zip(*rates, strict=True)]
    print(
        f"puts with recovery (at least 0.75x): {statistics.median(ratios):.2f}x"
        f" (rounds {min(ratios):.2f} to {max(ratios):.2f})",
        flush=True,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", metavar="PROGRAM", type=lambda it: Path(it).absolute())
    parser.add_argument("--records", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=6, help="0 times only backup and restore")
    parser.add_argument("--repeats", type=int, default=3, help="of the backup and the restore")
    parser.add_argument("--tenfold", action="store_true", help="needs 35 GB for each million")
    options = parser.parse_args()
    if options.repeats < 1:
        parser.error("--repeats must be at least 1")
    with (
        tempfile.TemporaryDirectory() as scratch,
        stator.cluster(options.program, Path(scratch, "data")) as nodes,
    ):
        store = Path(scratch, "data", "backups")
        table = Table(nodes, store, options.records)
        backup, restore = table.backup_and_restore(options.repeats)
        if options.rounds > 0:
            table.time_load()
            compare_puts(table, options.rounds)
        if options.tenfold:
            large = Table(nodes, store, 10 * options.records)
            large_backup, large_restore = large.backup_and_restore(1)
            print(
                f"ten times the items (at most 12x): backup {large_backup / backup:.1f}x,"
                f" restore {large_restore / restore:.1f}x"
            )


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None

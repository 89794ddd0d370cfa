#!/usr/bin/env python3
"""Measures what backups cost on three nodes, and compares that with the targets.

It times a backup, a restore and `stator load` of one table. Then puts run with and without a
backup, and with and without recovery, in turns. The store is a folder on the nodes' disk.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from compare import stator
from compare.bench import Load, Sample
from compare.builds import alternate
from compare.processes import Failure, run, wait_until_idle


class Table:
    """The table of `stator bench`."""

    def __init__(self, nodes: stator.Nodes, records: int) -> None:
        self.nodes, self.records = nodes, records
        nodes.client().fill(records)
        self.name = self.command("table", "list").split()[0]

    def command(self, *arguments: str) -> str:
        return run([self.nodes.program, *arguments, f"--endpoints={self.nodes.endpoints[0]}"])

    def seconds(self, *arguments: str) -> float:
        wait_until_idle()
        begun = time.monotonic()
        self.command(*arguments)
        return time.monotonic() - begun

    def peak_mib(self) -> int:
        lines = (Path(f"/proc/{pid}/status").read_text() for pid in self.nodes.pids)
        return max(int(text.split("VmHWM:")[1].split()[0]) for text in lines) >> 10

    def puts(self, seconds: int, rate: int | None = None) -> Sample:
        sample = self.nodes.http().measure(Load("put", self.records, seconds=seconds, rate=rate))
        if sample.errors:
            raise Failure("some puts have failed")
        return sample

    def during_backup(self, seconds: int, rate: int) -> Sample:
        with ThreadPoolExecutor() as pool:
            puts = pool.submit(self.puts, seconds, rate)
            self.command("backup", "create", self.name, "--name=during")
            sample = puts.result()
        self.command("backup", "delete", "during", "--yes")
        return sample

    def with_recovery(self) -> Sample:
        self.command("table", "update", self.name, "--recovery=1")
        # This waits for the first copy.
        self.command("backup", "create", self.name, "--name=base")
        sample = self.puts(4)
        self.command("backup", "delete", "base", "--yes")
        self.command("table", "update", self.name, "--recovery=off")
        return sample


def compare(name: str, sides: list[Callable[[], Sample]], field: str, rounds: int) -> None:
    values: list[list[float]] = [[], []]
    for number in range(rounds):
        for at, measure in alternate(list(enumerate(sides)), number):
            wait_until_idle()
            values[at].append(getattr(measure(), field))
    ratios = [new / old for old, new in zip(*values, strict=True)]
    without, within = map(statistics.median, values)
    print(
        f"{name}: {statistics.median(ratios):.2f}x (rounds {min(ratios):.2f} to {max(ratios):.2f});"
        f" {field} {without:,.1f} and {within:,.1f}",
        flush=True,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", metavar="PROGRAM", type=lambda it: Path(it).absolute())
    parser.add_argument("--records", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=6, help="0 times only backup and restore")
    parser.add_argument("--rate", type=int, default=2000, help="puts a second, for the latency")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as scratch,
        stator.cluster(options.program, Path(scratch, "data")) as nodes,
    ):
        table = Table(nodes, options.records)
        print(f"filled; peak memory of a node {table.peak_mib()} MiB", flush=True)
        backup = table.seconds("backup", "create", table.name, "--name=first")
        print(f"backup (15 s for a million): {backup:.1f} s", flush=True)
        restore = table.seconds("restore", "--backup=first", "--as=copy")
        print(f"restore (25 s for a million, or a third of the load): {restore:.1f} s")
        print(f"peak memory of a node (at most 512 MiB): {table.peak_mib()} MiB", flush=True)
        if options.rounds == 0:
            return
        table.command("table", "delete", "copy", "--yes", "--wait")
        table.command("dump", table.name, f"--out={scratch}/dump")
        print(f"load: {table.seconds('load', 'copy', f'{scratch}/dump'):.1f} s", flush=True)
        table.command("table", "delete", "copy", "--yes", "--wait")
        seconds, rate = max(round(backup), 1), options.rate
        sides = [lambda: table.puts(seconds, rate), lambda: table.during_backup(seconds, rate)]
        compare("p99 of puts during a backup (at most 2x)", sides, "p99_ms", options.rounds)
        sides = [lambda: table.puts(4), table.with_recovery]
        compare("puts with recovery (at least 0.75x)", sides, "rate", options.rounds)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None

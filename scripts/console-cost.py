#!/usr/bin/env python3
"""Measures what an open console costs on three nodes, and compares that with the targets.

Puts run with and without a visitor that reloads the start page every two seconds, in turns. Then
it times each page with many tables and an item of 400 KB.
"""

import argparse
import json
import statistics
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from measure import stator
from measure.bench import Load
from measure.builds import alternate
from measure.processes import Failure, run

RECORDS = 100_000
REFRESH_SECONDS = 2
# Longer than the console keeps the state of a cluster, so that each page reads it again.
STALE_SECONDS = 15


class Console:
    """The console of the first node."""

    def __init__(self, nodes: stator.Nodes) -> None:
        self.nodes = nodes
        host, port = nodes.endpoints[0].rsplit(":", 1)
        self.url = f"{host}:{int(port) + 1}"

    def seconds(self, path: str, form: dict[str, str] | None = None) -> float:
        """Times a page."""
        body = urllib.parse.urlencode(form).encode() if form else None
        request = urllib.request.Request(self.url + path, body, {"Origin": self.url})
        begun = time.monotonic()
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as page:
            page.read()
        return time.monotonic() - begun

    def puts(self, is_open: bool) -> float:
        done = threading.Event()

        def visit() -> None:
            while is_open and not done.wait(REFRESH_SECONDS):
                self.seconds("/")

        with ThreadPoolExecutor() as pool:
            visitor = pool.submit(visit)
            try:
                return self.nodes.http().measure(Load("put", RECORDS, seconds=4)).rate
            finally:
                done.set()
                visitor.result()

    def cpu_seconds(self) -> float:
        """The CPU time of all nodes so far."""
        threads = [it for pid in self.nodes.pids for it in Path(f"/proc/{pid}/task").iterdir()]
        return sum(int((it / "schedstat").read_text().split()[0]) for it in threads) / 1e9


def print_cost(console: Console, rounds: int) -> None:
    rates: list[list[float]] = [[], []]
    for number in range(rounds):
        for is_open in alternate([False, True], number):
            rates[is_open].append(console.puts(is_open))
    ratios = [new / old for old, new in zip(*rates, strict=True)]
    print(
        f"puts with an open console (at least 0.98x): {statistics.median(ratios):.2f}x"
        f" (rounds {min(ratios):.2f} to {max(ratios):.2f})"
    )


def print_cpu(console: Console, when: str, seconds: int) -> None:
    """The throughput varies by more than the target, but the CPU time of idle nodes does not."""
    shares = []
    for is_open in (False, True):
        before = console.cpu_seconds()
        for _ in range(seconds // REFRESH_SECONDS):
            time.sleep(REFRESH_SECONDS - (console.seconds("/") if is_open else 0))
        shares.append(100 * (console.cpu_seconds() - before) / seconds)
    print(f"{when}: idle nodes use {shares[0]:.1f}% of a core, {shares[1]:.1f}% with a console")


def print_pages(console: Console, tables: int) -> None:
    def create(number: int) -> None:
        name, endpoint = f"table-{number}", console.nodes.endpoints[0]
        run([console.nodes.program, "table", "create", name, "--key=id:S", "--endpoints", endpoint])

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(create, range(tables)))
    item = json.dumps({"id": "large", "text": "<" * 409_000})
    seconds = {"saving the item": console.seconds("/tables/table-0/item", {"item": item})}
    key = urllib.parse.urlencode({"key": json.dumps({"id": {"S": "large"}})})
    for path in ("/", "/tables", "/tables/table-0"):
        time.sleep(STALE_SECONDS)
        seconds[path] = console.seconds(path)
    for path in ("/tables/table-0/items", f"/tables/table-0/item?{key}", "/backups"):
        seconds[path.split("?")[0]] = console.seconds(path)
    seconds["/sql"] = console.seconds("/sql", {"statement": 'SELECT * FROM "table-0"'})
    print(f"pages with {tables:,} tables (at most 1 s):")
    for name, took in seconds.items():
        print(f"  {name}: {took:.3f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", metavar="PROGRAM", type=lambda it: Path(it).absolute())
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--tables", type=int, default=1000)
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as scratch,
        stator.cluster(options.program, Path(scratch, "data")) as nodes,
    ):
        console = Console(nodes)
        print_cpu(console, "without tables", 6)
        nodes.client().fill(RECORDS)
        print_cost(console, options.rounds)
        print_pages(console, options.tables)
        print_cpu(console, f"with {options.tables:,} tables", 16)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None

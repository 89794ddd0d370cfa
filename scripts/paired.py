#!/usr/bin/env python3
"""Compares the put and get throughput of two builds of `stator`, embedded and on three nodes.

The builds take turns, on new data in each round. Prints the median of the rounds' ratios, NEW to OLD.
"""

import argparse
import contextlib
import json
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

START_SECONDS = 60


@contextlib.contextmanager
def embedded(_program, data):
    yield ["--target", "embedded", "--dir", data]


@contextlib.contextmanager
def cluster(program, data):
    """Runs three nodes on free ports, and yields the arguments that measure them."""
    command = [program, "cluster", "--dir", data, "--base-port", "0"]
    log = data.with_suffix(".log")
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as nodes:
        try:
            deadline = time.monotonic() + START_SECONDS
            while "ready" not in log.read_text().splitlines():
                if nodes.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"the cluster of {program} did not start:\n{log.read_text()}")
                time.sleep(0.1)
            yield ["--cluster", data]
        finally:
            nodes.terminate()


def measure(program, deployment, options):
    """Returns the operations per second of each workload."""
    rates = {}
    with tempfile.TemporaryDirectory() as scratch, deployment(program, Path(scratch, "data")) as target:
        result = Path(scratch, "result.json")
        for workload in options.workloads:
            command = [program, "bench", *target, "--workload", workload, "--json", result, "--warmup", "1"]
            command += ["--seconds", str(options.seconds), "--clients", str(options.clients)]
            command += ["--no-load"] if rates else []
            run = subprocess.run(command, capture_output=True, text=True, check=False)
            if run.returncode != 0:
                raise SystemExit(f"{program} bench failed:\n{run.stderr}")
            rates[workload] = json.loads(result.read_text())["ops_per_sec"]
    return rates


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", metavar="OLD")
    parser.add_argument("new", metavar="NEW")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--workloads", nargs="+", default=["get", "put"])
    options = parser.parse_args()
    for deployment in (embedded, cluster):
        rounds = []
        for number in range(options.rounds):
            order = ("new", "old") if number % 2 else ("old", "new")
            rounds.append({build: measure(getattr(options, build), deployment, options) for build in order})
        for workload in options.workloads:
            old, new = ([rates[build][workload] for rates in rounds] for build in ("old", "new"))
            ratios = [after / before for before, after in zip(old, new)]
            print(
                f"{deployment.__name__:8} {workload}: {statistics.median(ratios):.2f}x"
                f" (rounds {min(ratios):.2f} to {max(ratios):.2f});"
                f" old {statistics.median(old):,.0f}/s, new {statistics.median(new):,.0f}/s",
                flush=True,
            )


if __name__ == "__main__":
    main()

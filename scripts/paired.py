#!/usr/bin/env python3
"""Compares the put and get throughput of two builds of `stator`, embedded and on three nodes.

--deployments chooses others: three nodes through one address of DynamoDB's API (http), and a table
with a global index.

Each round has new data, and the builds alternate in loading it first, so use an even number of
rounds. Within a round, the builds take turns of one second, so that a change of the machine's speed
affects both. Prints the median of the rounds' ratios, NEW to OLD.
"""

import argparse
import shutil
import statistics
from pathlib import Path

from measure.bench import Load
from measure.builds import DEPLOYMENTS, run_round
from measure.processes import Failure


def program(name: str) -> Path:
    return Path(shutil.which(name) or name).absolute()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", metavar="OLD", type=program)
    parser.add_argument("new", metavar="NEW", type=program)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--turns", type=int, default=6)
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--workloads", nargs="+", default=["get", "put"])
    parser.add_argument("--records", type=int, default=100_000)
    parser.add_argument(
        "--deployments", nargs="+", choices=DEPLOYMENTS, default=["embedded", "cluster"]
    )
    options = parser.parse_args()
    programs = {"old": options.old, "new": options.new}
    loads = [Load(it, options.records, clients=options.clients) for it in options.workloads]
    for deployment in options.deployments:
        rounds = [
            run_round(number, DEPLOYMENTS[deployment], programs, loads, options.turns)
            for number in range(options.rounds)
        ]
        for workload in options.workloads:
            old, new = ([it[build, workload].rate for it in rounds] for build in programs)
            ratios = [after / before for before, after in zip(old, new, strict=True)]
            print(
                f"{deployment:12} {workload}: {statistics.median(ratios):.2f}x"
                f" (rounds {min(ratios):.2f} to {max(ratios):.2f});"
                f" old {statistics.median(old):,.0f}/s, new {statistics.median(new):,.0f}/s",
                flush=True,
            )


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None

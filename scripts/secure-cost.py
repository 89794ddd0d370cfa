#!/usr/bin/env python3
"""Measures what security costs on three nodes, and compares that with the targets.

A plain and a secure cluster take turns of two seconds. Then a caller is measured alone, and beside
another one that sends ten times the rate of its key. Prints the medians of the rounds' ratios.
"""

import argparse
import statistics
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from measure import stator
from measure.bench import Bench, Load, Sample
from measure.builds import alternate
from measure.processes import Failure, run, wait_until_idle

RECORDS = 100_000
# The rate of the throttled key, and that of its neighbour.
RATE = 200


def compare(
    name: str, first: Callable[[], Sample], second: Callable[[], Sample], field: str, rounds: int
) -> None:
    samples: list[list[Sample]] = [[], []]
    for number in range(rounds):
        for at, measure in alternate(list(enumerate([first, second])), number):
            samples[at].append(measure())
    if any(it.errors for side in samples for it in side):
        raise Failure(f"{name}: some requests have failed")
    before, after = ([getattr(it, field) for it in side] for side in samples)
    ratios = [new / old for old, new in zip(before, after, strict=True)]
    cpu = [statistics.median(it.cpu_us for it in side) for side in samples]
    print(
        f"{name}: {statistics.median(ratios):.2f}x (rounds {min(ratios):.2f} to {max(ratios):.2f});"
        f" {field} {statistics.median(before):,.1f} and {statistics.median(after):,.1f};"
        f" CPU of the nodes {cpu[0]:.0f} and {cpu[1]:.0f} µs per request",
        flush=True,
    )


def beside(quiet: Bench, noisy: Bench) -> Sample:
    # A refused client pauses for 10 ms, so the rate needs many of them.
    flood = Load("get", RECORDS, seconds=4, rate=10 * RATE)
    with ThreadPoolExecutor() as pool:
        flooding = pool.submit(noisy.measure, flood)
        sample = quiet.measure(Load("get", RECORDS, seconds=2, warmup=1, rate=RATE))
        if flooding.result().errors < 8 * RATE * flood.seconds:
            raise Failure(f"too few requests were refused: {flooding.result()}")
    return sample


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", metavar="PROGRAM", type=lambda it: Path(it).absolute())
    parser.add_argument("--rounds", type=int, default=8)
    options = parser.parse_args()
    program, rounds = options.program, options.rounds
    with (
        tempfile.TemporaryDirectory() as scratch,
        stator.cluster(program, Path(scratch, "plain")) as plain,
        stator.cluster(program, Path(scratch, "secure"), "--secure") as secure,
    ):
        certs = f"--certs-dir={scratch}/secure/certs"
        for name, rate in [("free", 0), ("limited", RATE)]:
            key = [name, "--role=admin", "--table=bench*", f"--rate={rate}"]
            connection = [certs, f"--endpoints={secure.endpoints[0]}"]
            run([program, "key", "create", *key, f"--save={scratch}/{name}", *connection])

        def with_key(bench: Bench, name: str = "free") -> Bench:
            return bench.with_arguments(certs, f"--key-file={scratch}/{name}")

        plain.client().fill(RECORDS)
        with_key(secure.client()).fill(RECORDS)
        wait_until_idle()
        for workload in ["get", "put"]:
            for name, protocol in [("HTTP", stator.Nodes.http), ("client", stator.Nodes.client)]:
                load = Load(workload, RECORDS, seconds=2, warmup=1)
                first = partial(protocol(plain).measure, load)
                second = partial(with_key(protocol(secure)).measure, load)
                compare(f"{workload}, {name} (at least 0.8x)", first, second, "rate", rounds)
        wait_until_idle()
        quiet, noisy = with_key(secure.http()), with_key(secure.http(), "limited")
        alone = partial(quiet.measure, Load("get", RECORDS, seconds=2, warmup=1, rate=RATE))
        name = "beside a throttled caller (at most 2x)"
        compare(name, alone, partial(beside, quiet, noisy), "p99_ms", rounds)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None

"""Measures two builds of `stator` in turns. Each build runs its own `stator bench`."""

import collections
import contextlib
import itertools
import statistics
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TypeVar

from . import stator
from .bench import Bench, Load, Sample
from .processes import run, wait_until_idle

T = TypeVar("T")
Deployment = Callable[[Path, Path], contextlib.AbstractContextManager[Bench]]


@contextlib.contextmanager
def embedded(program: Path, data: Path) -> Iterator[Bench]:
    yield Bench(program, ["--target", "embedded", "--dir", data])


def _three_nodes(protocol: Callable[[stator.Nodes], Bench], has_index: bool) -> Deployment:
    @contextlib.contextmanager
    def deployment(program: Path, data: Path) -> Iterator[Bench]:
        with stator.cluster(program, data) as nodes:
            if has_index:
                table = ["bench", "--key", "pk:S", "--global-index", "by-pk=pk:S", "--wait"]
                run([program, "table", "create", *table, "--endpoints", nodes.endpoints[0]])
            yield protocol(nodes)

    return deployment


DEPLOYMENTS: dict[str, Deployment] = {
    "embedded": embedded,
    "cluster": _three_nodes(stator.Nodes.client, has_index=False),
    "indexed": _three_nodes(stator.Nodes.client, has_index=True),
    "http": _three_nodes(stator.Nodes.http, has_index=False),
    "http_indexed": _three_nodes(stator.Nodes.http, has_index=True),
}


def alternate(contenders: Sequence[T], number: int) -> Sequence[T]:
    """Returns the order for a round or a turn. Every second one is reversed."""
    return contenders[::-1] if number % 2 else contenders


def _mean(samples: list[Sample]) -> Sample:
    return Sample(
        rate=statistics.mean(it.rate for it in samples),
        p50_ms=statistics.mean(it.p50_ms for it in samples),
        p99_ms=statistics.mean(it.p99_ms for it in samples),
        cpu_us=statistics.mean(it.cpu_us for it in samples),
        errors=sum(it.errors for it in samples),
    )


def run_round(
    number: int, deployment: Deployment, programs: dict[str, Path], loads: list[Load], turns: int
) -> dict[tuple[str, str], Sample]:
    """Measures on new data. Returns the mean of the turns, by build and workload."""
    # The build that loads last serves about 4% fewer gets, so the order changes with each round.
    builds = alternate(list(programs), number)
    with tempfile.TemporaryDirectory() as scratch, contextlib.ExitStack() as stack:
        benches = {}
        for build in builds:
            benches[build] = stack.enter_context(deployment(programs[build], Path(scratch, build)))
            benches[build].fill(loads[0].records)
        wait_until_idle()
        samples = collections.defaultdict(list)
        for load, turn in itertools.product(loads, range(turns)):
            for build in alternate(builds, turn):
                samples[build, load.workload].append(benches[build].measure(load))
        return {key: _mean(turns) for key, turns in samples.items()}

"""Two builds of `stator` in turns. Each build runs its own commands, except over HTTP."""

import contextlib
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from .. import stator
from ..bench import Bench, Load, Sample, table_of
from ..experiment import Experiment
from ..lab import NEW, OLD, Lab, alternate
from ..table import Target
from ..usage import wait_until_idle

Deployment = Callable[[Path, Path], contextlib.AbstractContextManager[Bench]]


@contextlib.contextmanager
def embedded(program: Path, data: Path) -> Iterator[Bench]:
    yield Bench(program, ["--target", "embedded", "--dir", data])


def _three_nodes(protocol: Callable[[stator.Nodes], Bench], has_index: bool) -> Deployment:
    @contextlib.contextmanager
    def deployment(program: Path, data: Path) -> Iterator[Bench]:
        with stator.cluster(program, data) as nodes:
            if has_index:
                nodes.create_table("bench", "--global-index=by-pk=pk:S")
            yield protocol(nodes)

    return deployment


DEPLOYMENTS: dict[str, tuple[str, Deployment]] = {
    "embedded": ("embedded", embedded),
    "cluster": ("with the Rust client", _three_nodes(stator.Nodes.client, has_index=False)),
    "indexed": ("with a global index", _three_nodes(stator.Nodes.client, has_index=True)),
    "grpc": ("over plain gRPC", _three_nodes(stator.Nodes.grpc, has_index=False)),
    "http": ("over HTTP", _three_nodes(stator.Nodes.http, has_index=False)),
    "http-indexed": ("over HTTP with an index", _three_nodes(stator.Nodes.http, has_index=True)),
}


def two_builds(name: str, lab: Lab, _rows: set[str], folder: Path) -> None:
    """Records the mean of the turns for each round.

    Each round has new data, and the builds alternate in loading it first, so use an even number of
    rounds. The turns take one second.
    """
    _, deployment = DEPLOYMENTS[name]
    # The first workload of each table fills it.
    fillers = {table_of(it): it for it in reversed(lab.workloads)}.values()
    for number in range(lab.rounds):
        with tempfile.TemporaryDirectory(dir=folder) as data, contextlib.ExitStack() as stack:
            benches = {}
            # The build that loads last serves about 4% fewer gets.
            for build, program in alternate([(OLD, lab.old), (NEW, lab.program)], number):
                benches[build] = stack.enter_context(deployment(program, Path(data, build)))
                # The load generator stands in for an SDK, so both builds get the same requests.
                if name.startswith("http"):
                    benches[build] = replace(benches[build], program=lab.program)
                for workload in fillers:
                    benches[build].fill(lab.records, workload)
            wait_until_idle()
            for workload in lab.workloads:
                load = Load(workload, lab.records, clients=lab.clients)
                turns = {build: partial(it.measure, load) for build, it in benches.items()}
                lab.take_short_turns(workload, turns, lab.turns)


def load_and_dump(lab: Lab, _rows: set[str], folder: Path) -> None:
    """Each turn has a new cluster. The old build writes the input, so that both can read it."""
    orders = folder / "orders.jsonl"
    with stator.cluster(lab.old, folder / "source") as nodes:
        nodes.client().fill(lab.records, "shop-get")
        nodes.command("dump", table_of("shop-get"), f"--out={orders}")
    for build, program in lab.turn_order([(OLD, lab.old), (NEW, lab.program)], waits=False):
        with (
            tempfile.TemporaryDirectory(dir=folder) as data,
            stator.cluster(program, Path(data, build)) as nodes,
        ):
            for command, file in (("load", str(orders)), ("dump", f"--out={data}/copy.jsonl")):
                wait_until_idle()
                begun = time.monotonic()
                nodes.command(command, "orders", file)
                lab.record((command, build), Sample(lab.records / (time.monotonic() - begun)))


EXPERIMENTS = [
    Experiment(
        partial(two_builds, name),
        {f"paired-{name}": f"Gets and puts beside the old build, {how}."},
        [Target(f"paired-{name}", "*", NEW, OLD, 0.97, 1.2)],
        {"rounds": 6},
    )
    for name, (how, _) in DEPLOYMENTS.items()
] + [
    Experiment(
        load_and_dump,
        {"paired-files": "`stator load` and `stator dump` of orders, beside the old build."},
        [Target("paired-files", "*", NEW, OLD, 0.97, 1.2)],
        {"rounds": 5},
    )
]

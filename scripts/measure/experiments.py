"""The measurements behind the table. Each experiment starts its own servers, with new data."""

import contextlib
import functools
import statistics
import sys
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path

from . import builds, etcd, postgres, stator
from .bench import VALUE_BYTES, Bench, Database, Load, Sample
from .processes import Failure, wait_until_idle

# A series is named by its load and its contender, and has one sample for each round.
Series = tuple[str, str]

HTTP, GRPC, CLIENT, ETCD, POSTGRES = "HTTP", "plain gRPC", "Rust client", "etcd", "PostgreSQL"
BARE, NEW, OLD = "bare hyper", "new", "old"
ONE_CALLER, MANY_CALLERS = "1 caller", "64 callers"
BESIDE_SLOW, BESIDE_FAST, ALONE = "beside slow reads", "beside fast reads", "alone"
BESIDE_FOUR_SCANS = "beside four scans"

ONE_NODE_GET = "get, one node"
STEADY_PUT = "put at half of etcd's peak"
LIGHT_PUT = "put over HTTP at 1,000/s"
SLOW_GET, SLOW_A = "get, slow disk", "YCSB A, slow disk"
CACHED_GET = "cached get at 1,000/s"
CLIENT_LOAD, EMBEDDED_LOAD = "{}, Rust client", "{}, embedded"

PUT, LOCAL, TRANSFER, TEN = "put", "transact-local", "transfer", "transact-ten"
LONE_TRANSFER = "transfer, 1 caller"
TRANSACTION_PARTITIONS = 12

LIGHT_RATE = 1000
CACHED_RECORDS = 100
# One caller gets more items a second only if nearly all of its reads avoid the delay.
SLOW_RATE_MAX = 5000


@dataclass
class Lab:
    """The settings of a run, and its results so far."""

    program: Path
    old: Path
    rounds: int
    seconds: int
    latency_seconds: int
    is_quick: bool
    # The contenders that are not installed, each with advice.
    missing: dict[str, str]
    results: dict[Series, list[Sample]] = field(default_factory=dict)

    @property
    def records(self) -> int:
        return 2000 if self.is_quick else 100_000

    def load(self, workload: str) -> Load:
        warmup = 0 if self.is_quick else 1
        return Load(workload, self.records, self.seconds, warmup, distribution="uniform")

    def record(self, series: Series, sample: Sample) -> None:
        self.results.setdefault(series, []).append(sample)
        figures = f"{sample.rate:,.0f}/s, p99 {sample.p99_ms:.2f} ms"
        figures += f", {sample.item_rate:,.0f} items/s" if sample.items > 1 else ""
        figures += "".join(f", error: {message}" for message in sample.messages)
        print(f"  {series[0]}: {series[1]}: {figures}", file=sys.stderr)

    def take_turns(self, name: str, turns: Mapping[str, Callable[[], Sample]]) -> None:
        for number in range(self.rounds):
            for contender in builds.alternate(list(turns), number):
                wait_until_idle()
                self.record((name, contender), turns[contender]())

    def compare(self, name: str, load: Load, databases: Mapping[str, Database]) -> None:
        turns = {it: functools.partial(databases[it].measure, load) for it in databases}
        self.take_turns(name, turns)

    def compare_callers(self, name: str, load: Load, measure: Callable[[Load], Sample]) -> None:
        one = functools.partial(measure, replace(load, clients=1))
        self.take_turns(name, {ONE_CALLER: one, MANY_CALLERS: functools.partial(measure, load)})

    def median_rate(self, series: Series) -> float:
        return statistics.median(sample.rate for sample in self.results[series])


# Takes the chosen rows, and an empty temporary directory.
Experiment = Callable[[Lab, set[str], Path], None]


def throughput(lab: Lab, rows: set[str], folder: Path) -> None:
    """Puts and gets on three nodes. The row `grpc` alone needs only two contenders."""
    workloads = [it for it in ("put", "get") if it in rows]
    contenders = [HTTP, GRPC, CLIENT, ETCD, POSTGRES]
    plan = {"put": [GRPC, ETCD]} if "grpc" in rows else {}
    plan |= {it: [name for name in contenders if name not in lab.missing] for it in workloads}
    with contextlib.ExitStack() as stack:
        nodes = stack.enter_context(stator.cluster(lab.program, folder / "stator"))
        nodes.client().fill(lab.records)
        databases: dict[str, Database] = {
            HTTP: nodes.http(),
            GRPC: nodes.grpc(),
            CLIENT: nodes.client(),
        }
        if ETCD not in lab.missing:
            databases[ETCD] = members = stack.enter_context(etcd.cluster(lab.program, folder))
            members.fill(lab.records)
        if workloads and POSTGRES not in lab.missing:
            databases[POSTGRES] = servers = stack.enter_context(postgres.cluster())
            servers.fill(lab.records)
        for workload, names in plan.items():
            lab.compare(workload, lab.load(workload), {name: databases[name] for name in names})


def transactions(lab: Lab, rows: set[str], folder: Path) -> None:
    """Transactions and puts in one table on three nodes, and the transfer beside other databases."""
    table = ("--table=bench", f"--partitions={TRANSACTION_PARTITIONS}")
    with stator.cluster(lab.program, folder / "stator") as nodes, contextlib.ExitStack() as stack:
        client, http = (it.with_arguments(*table) for it in (nodes.client(), nodes.http()))
        client.fill(lab.records)
        if "transactions" in rows:
            for callers, clients in ((MANY_CALLERS, 64), (ONE_CALLER, 1)):
                loads = [
                    replace(lab.load(it), clients=clients) for it in (PUT, LOCAL, TRANSFER, TEN)
                ]
                for name, bench in ((HTTP, http), (CLIENT, client)):
                    turns = {it.workload: functools.partial(bench.measure, it) for it in loads}
                    lab.take_turns(f"{callers}, {name}", turns)
        if "transfer" in rows:
            databases: dict[str, Database] = {CLIENT: client, HTTP: http}
            if ETCD not in lab.missing:
                members = stack.enter_context(etcd.cluster(lab.program, folder))
                databases[ETCD] = members = members.with_arguments(*table)
                members.fill(lab.records)
            if POSTGRES not in lab.missing:
                databases[POSTGRES] = servers = stack.enter_context(postgres.cluster())
                servers.fill(lab.records)
                servers.add_balances()
            lab.compare(TRANSFER, lab.load(TRANSFER), databases)
            lab.compare(LONE_TRANSFER, replace(lab.load(TRANSFER), clients=1), databases)


def bare(lab: Lab, _rows: set[str], folder: Path) -> None:
    with stator.node(lab.program, folder / "stator") as node:
        node.client().fill(lab.records)
        echo = Bench(lab.program, ["--target", "echo-http"])
        lab.compare(ONE_NODE_GET, lab.load("get"), {HTTP: node.http(), BARE: echo})


def latency(lab: Lab, _rows: set[str], folder: Path) -> None:
    with (
        stator.cluster(lab.program, folder / "stator") as nodes,
        etcd.cluster(lab.program, folder) as members,
    ):
        nodes.client().fill(lab.records)
        members.fill(lab.records)
        if ("put", ETCD) not in lab.results:
            lab.compare("put", lab.load("put"), {ETCD: members})
        rate = max(1, round(lab.median_rate(("put", ETCD)) / 2))
        load = replace(lab.load("put"), seconds=lab.latency_seconds, rate=rate)
        lab.compare(STEADY_PUT, load, {HTTP: nodes.http(), ETCD: members})


def cpu(lab: Lab, _rows: set[str], folder: Path) -> None:
    with (
        stator.cluster(lab.old, folder / OLD) as old,
        stator.cluster(lab.program, folder / NEW) as new,
    ):
        old.client().fill(lab.records)
        new.client().fill(lab.records)
        load = replace(lab.load("put"), rate=LIGHT_RATE)
        # The pace of the callers affects batching, so both get the same load generator.
        of_old = replace(old.http(), program=lab.program)
        lab.compare(LIGHT_PUT, load, {NEW: new.http(), OLD: of_old})


def slow_disk(lab: Lab, rows: set[str], folder: Path) -> None:
    """Reads data that exceeds the cache. HTTP would limit the rate, so it uses the Rust client."""
    disk = stator.SlowDisk(folder)
    records = (2 if lab.is_quick else 5) * stator.SMALL_CACHE_BYTES // VALUE_BYTES
    memory = f"--memory={stator.SMALL_MEMORY}"
    with stator.node(lab.program, folder / "stator", memory, variables=disk.variables) as node:
        large, small = node.client(), node.client().with_arguments("--table", "cached")
        # The small table is first, so that the large one pushes it out of the memtable.
        small.fill(CACHED_RECORDS)
        large.fill(records)

        def slowly(load: Load) -> Sample:
            with disk.enabled():
                return large.measure(load)

        gets = replace(lab.load("get"), records=records)
        check_delay(lab, slowly, gets)
        if "cached" in rows:
            _cached_gets(lab, disk, small, large, gets)
        if "slow-disk" in rows:
            for name, load in ((SLOW_GET, gets), (SLOW_A, replace(gets, workload="a"))):
                lab.compare_callers(name, load, slowly)


def check_delay(lab: Lab, slowly: Callable[[Load], Sample], gets: Load) -> None:
    if not lab.is_quick and slowly(replace(gets, clients=1, seconds=1)).rate > SLOW_RATE_MAX:
        raise Failure("reads are not delayed: slow_reads.c intercepts only libc's pread64")


def _cached_gets(lab: Lab, disk: stator.SlowDisk, small: Bench, large: Bench, gets: Load) -> None:
    """Measures gets of the small table while 64 callers read the large one."""
    cached = replace(gets, records=CACHED_RECORDS, warmup=1, clients=16, rate=LIGHT_RATE)
    background = replace(gets, warmup=0, seconds=cached.warmup + cached.seconds + 1)

    def measure_beside(contender: str, load: Load) -> float:
        with ThreadPoolExecutor() as threads:
            others = threads.submit(large.measure, load)
            sample = small.measure(cached)
        errors = sample.errors + others.result().errors
        lab.record((CACHED_GET, contender), replace(sample, errors=errors))
        return others.result().rate

    for _ in range(lab.rounds):
        wait_until_idle()
        with disk.enabled():
            rate = measure_beside(BESIDE_SLOW, background)
        # The baseline has the same rate. At full speed, the callers would fill the cores, and a
        # high p99 would hide the effect of the delay.
        measure_beside(BESIDE_FAST, replace(background, rate=max(1, round(rate))))
        lab.record((CACHED_GET, ALONE), small.measure(cached))


def _two_builds(deployment: str, name: str, lab: Lab, _rows: set[str], _folder: Path) -> None:
    programs = {OLD: lab.old, NEW: lab.program}
    loads = [Load(workload, lab.records) for workload in ("get", "put")]
    turns = (lab.seconds + 1) // 2
    # With an even number of rounds, each build loads first equally often.
    for number in range(lab.rounds if lab.is_quick else lab.rounds + lab.rounds % 2):
        samples = builds.run_round(number, builds.DEPLOYMENTS[deployment], programs, loads, turns)
        for (build, workload), sample in samples.items():
            lab.record((name.format(workload), build), sample)


EXPERIMENTS: dict[tuple[str, ...], Experiment] = {
    ("put", "get", "grpc"): throughput,
    ("transactions", "transfer"): transactions,
    ("bare",): bare,
    ("latency",): latency,
    ("cpu",): cpu,
    ("slow-disk", "cached"): slow_disk,
    ("client",): functools.partial(_two_builds, "cluster", CLIENT_LOAD),
    ("embedded",): functools.partial(_two_builds, "embedded", EMBEDDED_LOAD),
}

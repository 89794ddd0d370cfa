"""Checks that the calls of AWS's SDKs take effect once, behind a faulty proxy and with faulty nodes.

Each SDK adds to counters, and puts unique keys on the condition that they are new. Meanwhile,
nodes freeze, crash and restart, and the table splits. A counter must equal its successful calls,
plus at most those that have failed. No put may fail because of its own condition.

An SDK's caller is a program with the arguments ENDPOINT and TABLE. It reads lines `add KEY` and
`put KEY`, and runs them concurrently. It answers `KEY ok`, with the new value after an `add`, or
`KEY failed ERROR`.
"""

import argparse
import contextlib
import itertools
import os
import queue
import re
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cluster import aws
from cluster.client import Client
from cluster.hosts import Cluster, Host, temporary_cluster
from cluster.processes import HOST, PATIENCE_SECONDS, ROOT, Command, Failure, run, wait_until
from proxy import Fault, Proxy, running

HERE = Path(__file__).resolve().parent
TABLE, METRIC = "once", "stator_recognized_retries_total"
# The calls that each SDK has in flight.
WORKERS = 8
PAUSE_SECONDS = 0.02
# A failed call would hide a duplicate in its counter, so each counter gets few calls.
ADDS_PER_COUNTER = 5
FAILED_SHARE_MAX = 0.25
# Longer than an election, and than the proxy's wait for an answer.
FAULT_SECONDS = 3
PARTITIONS_MAX = 32
FREEZE, CRASH, SPLIT = NODE_FAULTS = ("freezes", "crashes", "splits")


def rust_caller() -> Command:
    manifest, target = ROOT / "tests/long/sdks/rust/Cargo.toml", ROOT / "target/sdk-rust"
    run(["cargo", "build", "--locked", f"--manifest-path={manifest}", f"--target-dir={target}"])
    return [target / "debug/caller"]


def go_caller() -> Command:
    """Uses the SDK of Debian's package golang-github-aws-aws-sdk-go-v2-dev."""
    program = ROOT / "target/sdk-go/caller"
    variables = os.environ | {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
    run(["go", "build", "-o", program, HERE / "caller.go"], env=variables)
    return [program]


# Each function builds a caller if it needs that, and returns its command.
SDKS: dict[str, Callable[[], Command]] = {
    "boto3": lambda: [sys.executable, HERE / "caller.py"],
    "js": lambda: ["node", "--no-warnings", HERE / "caller.js"],
    "go": go_caller,
    "rust": rust_caller,
}


@dataclass
class Outcomes:
    """The calls that have written one key."""

    succeeded: int = 0
    failed: int = 0

    def allow(self, value: int) -> bool:
        return self.succeeded <= value <= self.succeeded + self.failed


@dataclass
class Application:
    """The calls of one SDK. Each key has one call in flight at most."""

    name: str
    caller: subprocess.Popen[str]
    proxy: Proxy
    keys: dict[str, Outcomes] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)
    wrong_answers: list[str] = field(default_factory=list)
    refused_puts: list[str] = field(default_factory=list)
    answers: dict[str, queue.SimpleQueue[list[str]]] = field(default_factory=dict)
    sending: threading.Lock = field(default_factory=threading.Lock)

    def read_answers(self) -> None:
        assert self.caller.stdout
        for line in self.caller.stdout:
            key, *answer = line.split()
            self.answers[key].put(answer)

    def call(self, operation: str, key: str) -> None:
        assert self.caller.stdin
        outcomes = self.keys.setdefault(key, Outcomes())
        answers = self.answers[key] = queue.SimpleQueue()
        with self.sending:
            print(operation, key, file=self.caller.stdin, flush=True)
        wait = time.monotonic() + PATIENCE_SECONDS
        while True:
            with contextlib.suppress(queue.Empty):
                result, *details = answers.get(timeout=1)
                break
            if self.caller.poll() is not None or time.monotonic() > wait:
                raise Failure(f"the caller of {self.name} has not answered `{operation} {key}`")
        if result == "ok":
            outcomes.succeeded += 1
            if operation == "add" and not outcomes.allow(int(details[0])):
                self.wrong_answers.append(f"{key} was {details[0]} after {outcomes}")
        else:
            outcomes.failed += 1
            self.errors.append(details[0])
            if details[0] == "ConditionalCheckFailedException":
                self.refused_puts.append(key)

    def work(self, worker: int, done: threading.Event) -> None:
        for turn in itertools.count():
            if done.wait(PAUSE_SECONDS):
                return
            self.call("add", f"{self.name}-counter-{worker}-{turn // ADDS_PER_COUNTER}")
            self.call("put", f"{self.name}-put-{worker}-{turn}")

    def report(self, values: dict[str, int]) -> bool:
        """Prints the results, and returns whether they are right."""
        calls = sum(it.succeeded + it.failed for it in self.keys.values())
        print(f"{self.name}: {calls} calls, {len(self.errors)} failed {dict(Counter(self.errors))}")
        for fault in Fault:
            print(f"  {self.proxy.faults[fault]} {fault.value}")
        stored = ((key, values.get(key, 0), it) for key, it in self.keys.items())
        problems = {
            "wrong items": [f"{key} is {n} after {it}" for key, n, it in stored if not it.allow(n)],
            "wrong answers": self.wrong_answers,
            "puts that have failed because of themselves": self.refused_puts,
            "attempts with unexpected headers": self.proxy.misnamed,
            "missing faults": [it.value for it in Fault if not self.proxy.faults[it]],
        }
        for what, cases in problems.items():
            if cases:
                print(f"  error: {len(cases)} {what}", *cases[:3], sep="\n    ")
        if has_too_many_errors := len(self.errors) > FAILED_SHARE_MAX * calls:
            print(f"  error: more than {FAILED_SHARE_MAX:.0%} of the calls have failed")
        return not has_too_many_errors and not any(problems.values())


@contextlib.contextmanager
def application(name: str, command: Command, cluster: Cluster) -> Iterator[Application]:
    with running([host.address for host in cluster.hosts]) as faulty:
        command, pipe = [*command, faulty.endpoint, TABLE], subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as caller:
            started = Application(name, caller, faulty)
            reader = threading.Thread(target=started.read_answers)
            reader.start()
            try:
                # The faults of the nodes wait until the caller has loaded its SDK.
                started.call("put", f"{name}-first")
                yield started
            finally:
                caller.kill()
                reader.join()


def recognized_retries(host: Host) -> int:
    with Client(f"http://{HOST}:{host.admin_port}") as client:
        page = client.request("GET", "/metrics").text()
    return sum(int(float(it)) for it in re.findall(rf"(?m)^{METRIC}(?:{{.*}})? (\S+)$", page))


@dataclass
class Disruptor:
    """Disrupts one node at a time."""

    cluster: Cluster
    partitions: int = 2
    faults: Counter[str] = field(default_factory=Counter)
    # A restart resets a node's metrics.
    recognized_before_crashes: int = 0

    def run(self, seconds: float) -> None:
        """Completes each round that it starts, so that each kind of fault happens."""
        hosts, deadline = itertools.cycle(self.cluster.hosts), time.monotonic() + seconds
        while not self.faults or time.monotonic() < deadline:
            self.freeze(next(hosts))
            self.split_and_crash(next(hosts))

    def await_recovery(self) -> None:
        wait_until("the catch-up", lambda: all(host.may_stop() for host in self.cluster.hosts))

    def freeze(self, host: Host) -> None:
        assert host.process
        self.await_recovery()
        host.process.child.send_signal(signal.SIGSTOP)
        try:
            time.sleep(FAULT_SECONDS)
        finally:
            host.process.child.send_signal(signal.SIGCONT)
        self.faults[FREEZE] += 1

    def split_and_crash(self, host: Host) -> None:
        self.await_recovery()
        self.recognized_before_crashes += recognized_retries(host)
        split = f"table split {TABLE} --partitions={min(2 * self.partitions, PARTITIONS_MAX)}"
        self.cluster.run(split)
        host.kill()
        time.sleep(FAULT_SECONDS)
        self.cluster.restart(host)
        self.faults[CRASH] += 1
        partitions = self.cluster.run(f"{split} --wait")["partitions"]
        self.faults[SPLIT] += partitions - self.partitions
        self.partitions = partitions

    def report(self) -> bool:
        """Prints the results, and returns whether they are right."""
        recognized = sum(map(recognized_retries, self.cluster.hosts))
        counts = {it: self.faults[it] for it in NODE_FAULTS}
        counts[METRIC] = self.recognized_before_crashes + recognized
        print("nodes:")
        for what, count in counts.items():
            print(f"  {count} {what}" if count else f"  error: no {what}")
        return all(counts.values())


def stored_values(cluster: Cluster) -> dict[str, int]:
    """The item of a put has the value 1."""
    request: dict[str, Any] = {"TableName": TABLE, "ConsistentRead": True}
    values: dict[str, int] = {}
    with Client(cluster.endpoint) as client:
        while True:
            page = client.call("Scan", request)
            values |= {it["id"]["S"]: int(it["n"]["N"]) for it in page["Items"]}
            if "LastEvaluatedKey" not in page:
                return values
            request["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def check(cluster: Cluster, commands: dict[str, Command], seconds: float) -> bool:
    disruptor, done = Disruptor(cluster), threading.Event()
    cluster.found()
    cluster.run(f"table create {TABLE} --key=id:S --partitions={disruptor.partitions} --wait")
    with contextlib.ExitStack() as stack:
        started = [stack.enter_context(application(*it, cluster)) for it in commands.items()]
        pool = stack.enter_context(ThreadPoolExecutor(WORKERS * len(started)))
        stack.callback(done.set)
        tasks = [pool.submit(it.work, worker, done) for it in started for worker in range(WORKERS)]
        disruptor.run(seconds)
    for task in tasks:
        task.result()
    values = stored_values(cluster)
    results = [*(it.report(values) for it in started), disruptor.report()]
    return all(results)


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--sdks", nargs="+", choices=SDKS, default=SDKS, help="run only these")
    parser.add_argument("--seconds", type=float, default=40, help="start faults for this long")
    options = parser.parse_args()
    commands = {name: SDKS[name]() for name in options.sdks}
    aws.isolate(**aws.DUMMY_KEY, NO_PROXY=HOST, no_proxy=HOST)
    with temporary_cluster(settings=["--min-free=16MiB"], has_store=False) as cluster:
        return int(not check(cluster, commands, options.seconds))


if __name__ == "__main__":
    sys.exit(main())

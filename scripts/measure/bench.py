"""One measurement by `stator bench`."""

import json
import os
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

from .processes import Command, run

VALUE_BYTES = 400


@dataclass(frozen=True)
class Load:
    """The requests of one measurement. Without a `rate`, the clients send as fast as they can."""

    workload: str
    records: int
    seconds: int = 1
    warmup: int = 0
    clients: int = 64
    rate: int | None = None
    distribution: str | None = None


@dataclass(frozen=True)
class Sample:
    """The results of one measurement."""

    rate: float
    p50_ms: float
    p99_ms: float
    # The CPU time of all servers per operation.
    cpu_us: float
    # Operations that failed, and reads that found no record.
    errors: int
    # One message for each kind of failure.
    messages: tuple[str, ...] = ()
    # The items that an operation reads or writes, if the workload counts them.
    items: float = 0
    # The disk space of an item, if the sample measures that instead of requests.
    item_bytes: float = 0

    @property
    def item_rate(self) -> float:
        return self.rate * self.items

    @property
    def item_cpu_us(self) -> float:
        return self.cpu_us / self.items if self.items else 0


class Database(Protocol):
    def measure(self, load: Load) -> Sample: ...


@dataclass(frozen=True)
class Bench:
    """A build of `stator`, and the arguments that direct its benchmark to a database."""

    program: Path
    target: Command
    # The threads of the load generator. The default is one for each core.
    threads: int | None = None

    def fill(self, records: int, workload: str = "get") -> None:
        """Writes the records, and reads them for a second to warm up."""
        self._run(Load(workload, records), [])

    def measure(self, load: Load) -> Sample:
        return self._run(load, ["--no-load"])

    def with_arguments(self, *arguments: str) -> "Bench":
        return replace(self, target=[*self.target, *arguments])

    def _run(self, load: Load, flags: list[str]) -> Sample:
        flags = flags + [f"--{name}={it}" for name, it in vars(load).items() if it is not None]
        variables = {"TOKIO_WORKER_THREADS": str(self.threads)} if self.threads else {}
        with tempfile.NamedTemporaryFile(suffix=".json") as file:
            flags += [f"--value-bytes={VALUE_BYTES}", f"--json={file.name}"]
            run([self.program, "bench", *self.target, *flags], env=os.environ | variables)
            result = json.loads(Path(file.name).read_text())
        # An embedded database runs in the benchmark's process.
        is_embedded = result["target"] == "embedded"
        return Sample(
            rate=result["ops_per_sec"],
            p50_ms=result["p50_ms"],
            p99_ms=result["p99_ms"],
            cpu_us=result["bench_cpu_us_per_op" if is_embedded else "pids_cpu_us_per_op"] or 0,
            errors=result["errors"] + result["missing"],
            messages=tuple(kind["example"] for kind in result["error_kinds"].values()),
            items=result.get("items_per_op", 0),
        )


def remote(program: Path, target: str, endpoints: list[str], pids: list[int]) -> Bench:
    """Returns the benchmark of servers, which also measures their CPU time."""
    processes = ",".join(map(str, pids))
    arguments = ["--target", target, "--endpoints", ",".join(endpoints), "--pids", processes]
    return Bench(program, arguments)

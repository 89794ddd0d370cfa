"""A cluster whose nodes a check stops, kills and replaces one by one."""

import contextlib
import json
import signal
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import stator
from .client import is_ok
from .processes import HOST, PATIENCE_SECONDS, Process, free_ports, run, wait_until

FOUNDERS = 3
# Slow snapshots lengthen the time in which a second stop would lose the quorum.
SLOW_CATCH_UP = (
    "--snapshot-rate=1MiB",
    "--log-budget=64MiB",
    "--log-segment=8MiB",
    "--min-free=16MiB",
)


@dataclass
class Host:
    """A node that keeps its folder, its ports and its settings when it starts again."""

    data: Path
    port: int
    admin_port: int
    settings: Sequence[str]
    variables: stator.Variables
    process: Process | None = None

    @property
    def address(self) -> str:
        return f"{HOST}:{self.port}"

    @property
    def endpoint(self) -> str:
        return f"http://{self.address}"

    def start(self, *flags: str, program: Path = stator.PROGRAM) -> None:
        """Does not wait, because a founder is ready only with the others."""
        serve = stator.serve(self.data, self.address, f"{HOST}:{self.admin_port}")
        command = [str(program), *serve, *self.settings, *flags]
        self.process = stator.launch(command, self.data, self.variables, shows_errors=True)

    def stop(self) -> None:
        if self.process:
            self.process.stop()

    def kill(self) -> None:
        if self.process:
            self.process.stop(signal.SIGKILL)

    def is_ready(self, timeout: float = 10) -> bool:
        return is_ok(self.endpoint, timeout)

    def may_stop(self) -> bool:
        return is_ok(f"http://{HOST}:{self.admin_port}/may-stop")


@dataclass
class Cluster:
    folder: Path
    hosts: list[Host]

    @property
    def endpoint(self) -> str:
        return self.hosts[0].endpoint

    @property
    def store(self) -> Path:
        return self.folder / "backups"

    def found(self, program: Path = stator.PROGRAM) -> None:
        """Starts the first three hosts, also after a stop."""
        self._start(self.hosts[:FOUNDERS], "--initial-nodes", program)

    def grow(self) -> None:
        """Adds the other hosts."""
        self._start(self.hosts[FOUNDERS:], "--join", stator.PROGRAM)

    def restart(self, founder: Host) -> None:
        self._start([founder], "--initial-nodes", stator.PROGRAM)

    def _start(self, hosts: list[Host], flag: str, program: Path) -> None:
        founders = ",".join(host.address for host in self.hosts[:FOUNDERS])
        for host in hosts:
            host.start(f"{flag}={founders}", program=program)

        def are_ready() -> bool:
            for host in hosts:
                assert host.process and not host.process.has_ended(), f"{host.data.name} has ended"
            return all(host.is_ready() for host in hosts)

        wait_until("the start", are_ready)

    def run(self, arguments: str) -> Any:
        """Runs a command of the program on the first host, and returns its document."""
        flags = [f"--endpoints={self.hosts[0].address}", "--output=json"]
        return json.loads(
            run([stator.PROGRAM, *arguments.split(), *flags], timeout=PATIENCE_SECONDS)
        )

    def split_and_kill(
        self,
        target: str,
        counts: tuple[int, int],
        work: Callable[[threading.Event], None],
        progress: Callable[[], int],
        step: int,
    ) -> None:
        """Splits a table or an index to each count, and kills another node during each split.

        `work` runs until its event is set. Between two faults, `progress` must grow by `step`.
        """
        done = threading.Event()

        def continue_working() -> None:
            goal = progress() + step
            wait_until("the load", lambda: worker.done() or progress() > goal)

        with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
            stack.callback(done.set)
            worker = pool.submit(work, done)
            for count, host in zip(counts, self.hosts[1:], strict=True):
                continue_working()
                split = f"table split {target} --partitions={count}"
                wait_until("the catch-up", host.may_stop)
                self.run(split)
                host.kill()
                continue_working()
                self.restart(host)
                found = self.run(f"{split} --wait")["partitions"]
                assert found == count, f"{found} partitions instead of {count}"
            continue_working()
        worker.result()


@contextlib.contextmanager
def temporary_cluster(
    count: int = FOUNDERS,
    settings: Sequence[str] = SLOW_CATCH_UP,
    variables: stator.Variables | None = None,
    has_store: bool = True,
) -> Iterator[Cluster]:
    """Starts no node, but stops them all at the end."""
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="stator-hosts-")))
        cluster, ports = Cluster(folder, []), free_ports(2 * count)
        if has_store:
            settings = [*settings, f"--backup-store={cluster.store}", "--backup-interval=5s"]
        for number in range(1, count + 1):
            data = folder / f"host-{number}"
            host = Host(data, ports.pop(), ports.pop(), settings, variables or {})
            cleanup.callback(host.stop)
            cluster.hosts.append(host)
        yield cluster

"""A proxy that loses, delays and repeats the attempts of one SDK, and sends each to another node.

It never delivers a first attempt twice, because two first attempts are two calls.
"""

import contextlib
import enum
import http.client
import random
import re
import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster.processes import HOST

# The SDK loses its connection after this long without an answer. The node keeps its own, so a
# frozen node cannot see that the caller has given up.
ANSWER_SECONDS = 2
NODE_SECONDS = 30
# A delayed attempt waits this long for a retry. The SDK may have given up.
DELAY_SECONDS = 5
THREADS = 256


class Fault(enum.Enum):
    LOST_REQUEST = "lost requests"
    LOST_ANSWER = "lost answers"
    RACE = "attempts delayed until their retry starts"
    LATE = "attempts delayed until their retry has succeeded"
    REPEAT = "repeated retries"


# SDKs have a budget for retries, which only successes refill.
FIRST_SHARES: dict[Fault, float] = {fault: 0.04 for fault in Fault if fault != Fault.REPEAT}
RETRY_SHARES = {**dict.fromkeys(FIRST_SHARES, 0.02), Fault.REPEAT: 0.3}


@dataclass(frozen=True)
class Answer:
    status: int
    headers: list[tuple[str, str]]
    body: bytes


@dataclass
class Call:
    body: bytes
    # The node of the latest delivery.
    node: int
    attempts: int = 0
    # The number of the latest attempt that has succeeded.
    succeeded: int = 0


@dataclass(frozen=True)
class Attempt:
    call: Call
    number: int
    headers: dict[str, str]


@dataclass
class Proxy:
    nodes: Sequence[str]
    pool: ThreadPoolExecutor
    endpoint: str = ""
    faults: Counter[Fault] = field(default_factory=Counter)
    # Attempts whose headers or body do not identify them as Stator expects.
    misnamed: list[str] = field(default_factory=list)
    calls: dict[str, Call] = field(default_factory=dict)
    changed: threading.Condition = field(default_factory=threading.Condition)

    def receive(self, headers: dict[str, str], body: bytes) -> Answer | None:
        """Returns None if the SDK gets no answer."""
        attempt = self._identify(headers, body)
        shares = FIRST_SHARES if attempt.number == 1 else RETRY_SHARES
        weights = [*shares.values(), 1 - sum(shares.values())]
        [fault] = random.choices([*shares, None], weights)
        if fault == Fault.LOST_REQUEST:
            self._count(fault)
            return None
        if fault in (Fault.RACE, Fault.LATE):
            self.pool.submit(self._delay, attempt, fault)
            return None
        delivery: Future[Answer | None] = self.pool.submit(self._deliver, attempt)
        if fault == Fault.REPEAT:
            self.pool.submit(self._repeat, attempt)
        try:
            answer = delivery.result(ANSWER_SECONDS)
        except TimeoutError:
            return None
        if fault == Fault.LOST_ANSWER and answer:
            self._count(fault)
            return None
        return answer

    def _identify(self, headers: dict[str, str], body: bytes) -> Attempt:
        name, numbers = headers.get("amz-sdk-invocation-id", ""), headers.get("amz-sdk-request", "")
        with self.changed:
            call = self.calls.setdefault(name, Call(body, random.randrange(len(self.nodes))))
            found = re.search(r"\battempt=(\d+)", numbers)
            number = int(found[1]) if found else 0
            # An attempt can fail before it reaches the proxy, so a number may be missing.
            if not name or number <= call.attempts or body != call.body:
                self.misnamed.append(f"id {name!r} with {numbers!r} after attempt {call.attempts}")
            call.attempts = number
            self.changed.notify_all()
        return Attempt(call, number, headers)

    def _count(self, fault: Fault) -> None:
        with self.changed:
            self.faults[fault] += 1

    def _delay(self, attempt: Attempt, fault: Fault) -> None:
        def is_overtaken() -> bool:
            later = attempt.call.attempts if fault == Fault.RACE else attempt.call.succeeded
            return later > attempt.number

        with self.changed:
            has_retry = self.changed.wait_for(is_overtaken, DELAY_SECONDS)
        if self._deliver(attempt) and has_retry:
            self._count(fault)

    def _repeat(self, attempt: Attempt) -> None:
        """Half of the copies race with their original, and the others follow it."""
        if random.random() < 0.5:
            with self.changed:
                self.changed.wait_for(lambda: attempt.call.succeeded, DELAY_SECONDS)
        if self._deliver(attempt):
            self._count(Fault.REPEAT)

    def _deliver(self, attempt: Attempt) -> Answer | None:
        """Sends the attempt to the call's next node that accepts a connection."""
        call = attempt.call
        for _ in self.nodes:
            with self.changed:
                call.node = (call.node + 1) % len(self.nodes)
                node = http.client.HTTPConnection(self.nodes[call.node], timeout=NODE_SECONDS)
            with contextlib.closing(node):
                try:
                    node.connect()
                except OSError:
                    continue
                try:
                    node.request("POST", "/", call.body, attempt.headers)
                    response = node.getresponse()
                    answer = Answer(response.status, response.getheaders(), response.read())
                except (OSError, http.client.HTTPException):
                    return None
            if answer.status == 200:
                with self.changed:
                    call.succeeded = max(call.succeeded, attempt.number)
                    self.changed.notify_all()
            return answer
        return None


class Server(ThreadingHTTPServer):
    request_queue_size = 128


@contextlib.contextmanager
def running(nodes: Sequence[str]) -> Iterator[Proxy]:
    """At the end of the block, it waits for the attempts that it still holds."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_POST(self) -> None:
            headers = {name.lower(): value for name, value in self.headers.items()}
            answer = proxy.receive(headers, self.rfile.read(int(headers["content-length"])))
            if answer is None:
                self.close_connection = True
                return
            self.send_response_only(answer.status)
            for name, value in answer.headers:
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer.body)

        def handle(self) -> None:
            # An SDK may reset a connection that it does not need any more.
            with contextlib.suppress(ConnectionError):
                super().handle()

    with ThreadPoolExecutor(THREADS) as pool, Server((HOST, 0), Handler) as server:
        proxy = Proxy(nodes, pool, f"http://{HOST}:{server.server_port}")
        pool.submit(server.serve_forever)
        try:
            yield proxy
        finally:
            server.shutdown()

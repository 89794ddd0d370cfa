"""What the retries of calls cost other puts, and the space that the ids of calls take."""

import asyncio
import contextlib
import json
import re
import statistics
import time
import uuid
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from cluster.client import dynamodb_headers
from cluster.processes import Failure

from .. import stator
from ..bench import Sample, table_of
from ..callers import metric, put_request
from ..experiment import Experiment
from ..lab import Lab
from ..table import Target
from ..usage import used_mib, wait_until_idle

ROW, RECOGNIZED = "retries", "stator_recognized_retries_total"
PUTS, RETRIES, FIRST_ATTEMPTS = "other puts", "beside retries", "beside first attempts"
PEAK, EACH_ID, TEN_MINUTES = "puts at the peak rate", "each id", "ten minutes at the peak rate"
DISK, MEMORY = "disk of each node", "memory of all nodes"
BYTES, MIB = "bytes", "MiB"

ATTEMPT_RATE, PUT_RATE, CONNECTIONS = 1000, 2000, 64
# The attempts must not end later than this, or their rate was too low.
LAG_SECONDS_MAX = 0.5
ID_SECONDS = 600
# So few items are overwritten that only the ids grow.
FEW_RECORDS = 1000
# The caches fill during the first third of these steps.
STEPS, QUICK_STEPS = 18, 3


def _new_puts(count: int) -> list[tuple[str, bytes]]:
    """Returns the id and the body of each call."""
    ids = (str(uuid.uuid4()) for _ in range(count))
    return [(it, json.dumps(put_request(table_of("put"), it)).encode()) for it in ids]


def _encode(call: tuple[str, bytes], attempt: int) -> bytes:
    call_id, body = call
    headers = dynamodb_headers("PutItem", call_id, attempt)
    headers |= {"Host": "stator", "Content-Length": str(len(body))}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"POST / HTTP/1.1\r\n{lines}\r\n".encode() + body


async def _send(endpoint: str, requests: Sequence[bytes], pause: float) -> None:
    """Starts a request after each pause. `Client` would take too much CPU time from the nodes."""
    url, begun, due = urlsplit(endpoint), time.monotonic(), enumerate(requests)

    async def connection() -> None:
        reader, writer = await asyncio.open_connection(url.hostname, url.port)
        with contextlib.closing(writer):
            for number, request in due:
                await asyncio.sleep(begun + number * pause - time.monotonic())
                writer.write(request)
                head = await reader.readuntil(b"\r\n\r\n")
                length = re.search(rb"(?i)content-length: *(\d+)", head)
                body = await reader.readexactly(int(length[1]) if length else 0)
                if not head.startswith(b"HTTP/1.1 200"):
                    raise Failure(f"an attempt has failed: {body.decode(errors='replace')}")

    try:
        await asyncio.gather(*(connection() for _ in range(CONNECTIONS)))
    except asyncio.IncompleteReadError as error:
        raise Failure("a node has closed a connection") from error


def _puts_beside(lab: Lab, nodes: stator.Nodes, are_retries: bool) -> Sample:
    """Both contenders first apply half as many calls as they send later."""

    def recognized() -> float:
        return sum(metric(admin, RECOGNIZED) for admin in nodes.admins)

    def send_in_time() -> bool:
        deadline = time.monotonic() + seconds + LAG_SECONDS_MAX
        asyncio.run(_send(nodes.endpoint, requests, 1 / ATTEMPT_RATE))
        return time.monotonic() < deadline

    # The further second covers the start of `stator bench`.
    seconds = lab.warmup + lab.seconds + 1
    half = ATTEMPT_RATE * seconds // 2
    applied = _new_puts(half)
    asyncio.run(_send(nodes.endpoint, [_encode(it, 1) for it in applied], 0))
    pairs = zip(applied if are_retries else _new_puts(half), _new_puts(half), strict=True)
    requests = [_encode(call, 2 if are_retries else 1) for pair in pairs for call in pair]
    wait_until_idle()
    before = recognized()
    with ThreadPoolExecutor(1) as threads:
        sending = threads.submit(send_in_time)
        sample = nodes.http().measure(replace(lab.load("put"), rate=PUT_RATE))
    errors = []
    if not sending.result() and not lab.is_quick:
        errors.append(f"the nodes have served fewer than {ATTEMPT_RATE} attempts a second")
    if (found := recognized() - before) != (expected := half if are_retries else 0):
        errors.append(f"the nodes have recognized {found:.0f} retries instead of {expected}")
    # The nodes' CPU time includes the attempts.
    messages = (*sample.messages, *errors)
    return replace(sample, errors=sample.errors + len(errors), messages=messages, cpu_us=0)


def _bytes_of_an_id(lab: Lab, data: Path) -> dict[str, float]:
    """Returns the growth for each put. No id expires meanwhile."""

    def sorted_file_bytes() -> float:
        total = 0
        for file in data.glob("**/tables/*"):
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_size
        return total

    steps, begun = QUICK_STEPS if lab.is_quick else STEPS, time.monotonic()
    load = replace(lab.load("put"), records=FEW_RECORDS, warmup=0)
    calls: list[float] = []
    sizes: dict[str, list[float]] = {DISK: [], MEMORY: []}
    with stator.cluster(lab.program, data, f"--memory={stator.SMALL_MEMORY}") as nodes:
        nodes.http().fill(FEW_RECORDS)
        for _ in range(steps):
            calls.append(sum(calls[-1:]) + nodes.http().measure(load).rate * load.seconds)
            wait_until_idle()
            sizes[DISK].append(sorted_file_bytes() / len(nodes.pids))
            sizes[MEMORY].append(sum(map(used_mib, nodes.pids)) * 2**20)
    if time.monotonic() - begun > ID_SECONDS:
        raise Failure("ids have expired during the measurement: pass fewer --seconds")
    fitted = slice(steps // 3, None)
    fit = statistics.linear_regression
    return {name: fit(calls[fitted], it[fitted]).slope for name, it in sizes.items()}


def measure(lab: Lab, _rows: set[str], folder: Path) -> None:
    # Each contender has its own cluster, because fences stay for ten minutes.
    with (
        stator.cluster(lab.program, folder / "retries") as retried,
        stator.cluster(lab.program, folder / "first-attempts") as plain,
    ):
        for nodes in (retried, plain):
            nodes.http().fill(lab.records)
        turns = {
            RETRIES: partial(_puts_beside, lab, retried, are_retries=True),
            FIRST_ATTEMPTS: partial(_puts_beside, lab, plain, are_retries=False),
        }
        lab.take_turns(PUTS, turns)
        lab.record((PEAK, "64 callers"), peak := plain.http().measure(lab.load("put")))
    for name, size in _bytes_of_an_id(lab, folder / "ids").items():
        lab.record_figure((EACH_ID, name), BYTES, size)
        lab.record_figure((TEN_MINUTES, name), MIB, size * peak.rate * ID_SECONDS / 2**20)


EXPERIMENTS = [
    Experiment(
        measure,
        {
            ROW: "The p99 of puts beside retries, and the space of ids. Three nodes get 2,000 puts"
            " a second over HTTP, and 1,000 further ones. These are first attempts, or retries, of"
            " which half belong to applied calls and half to unknown ones. Then 64 callers"
            " overwrite 1,000 items on nodes with 128 MiB. The size of an id is the growth of the"
            " sorted files and of the resident memory for each put, once the caches are full."
        },
        [
            Target(ROW, PUTS, RETRIES, FIRST_ATTEMPTS, 2, None, "p99_ms", "at most"),
            Target(ROW, PEAK, "64 callers"),
            *(Target(ROW, EACH_ID, it, measure=BYTES) for it in (DISK, MEMORY)),
            *(Target(ROW, TEN_MINUTES, it, measure=MIB) for it in (DISK, MEMORY)),
        ],
        {"rounds": 5, "seconds": 10},
    )
]

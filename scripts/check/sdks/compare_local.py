"""Measures servers for tests with boto3. Run it by scripts/compare-local.sh."""

import argparse
import contextlib
import http.client
import os
import shlex
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import boto3
import servers
from botocore.exceptions import ClientError

STARTS = 7
PATIENCE_SECONDS = 20
LIST_TABLES = {
    "X-Amz-Target": "DynamoDB_20120810.ListTables",
    "Content-Type": "application/x-amz-json-1.0",
    "X-Amz-Date": "20260101T000000Z",
    "Authorization": "AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/dynamodb/aws4_request, "
    "SignedHeaders=host, Signature=0",
}


def until(step: Callable[[], object]) -> None:
    """Repeats a step without a pause until it succeeds, for servers that need waiting."""
    deadline, why = time.monotonic() + PATIENCE_SECONDS, "no result"
    while time.monotonic() < deadline:
        try:
            if step():
                return
        except ClientError as error:
            # A server may skip what it lacks: dynalite has no UpdateTimeToLive.
            if error.response["Error"]["Code"] == "UnknownOperationException":
                return
            why = str(error)
    raise SystemExit(f"a step did not succeed in time: {why}")


def answers(port: int) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        try:
            connection.request("POST", "/", "{}", LIST_TABLES)
            return connection.getresponse().status == 200
        except OSError:
            time.sleep(0.0005)
            return False


@contextlib.contextmanager
def started(command: str) -> Iterator[tuple[servers.Server, float]]:
    """Runs a server, and yields it with the milliseconds until it has answered ListTables."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    begun, quiet = time.monotonic(), subprocess.DEVNULL
    arguments = shlex.split(command.format(port=port))
    with subprocess.Popen(arguments, stdout=quiet, stderr=quiet) as process:
        try:
            until(lambda: answers(port))
            start_ms = (time.monotonic() - begun) * 1000
            yield servers.Server([f"http://127.0.0.1:{port}"], [process.pid]), start_ms
        finally:
            process.terminate()


def resident_mb(server: servers.Server) -> float:
    pages = (int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in server.pids)
    return sum(pages) * os.sysconf("SC_PAGE_SIZE") / 1e6


def cpu_seconds(server: servers.Server) -> float:
    """The CPU time of all threads. The id of a process's CPU clock is derived from its own."""
    return sum(time.clock_gettime((~pid << 3) | 2) for pid in server.pids)


def client(server: servers.Server) -> Any:
    return boto3.client("dynamodb", endpoint_url=server.endpoints[0])


def create(db: Any, table: str) -> None:
    index = {
        "IndexName": "by-city",
        "KeySchema": [{"AttributeName": "city", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    db.create_table(
        TableName=table,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": n, "AttributeType": "S"} for n in ("id", "city")],
        GlobalSecondaryIndexes=[index],
    )


def round_ms(db: Any, table: str) -> float:
    """Creates a table with an index, puts and queries an item, enables expiry, and deletes it."""
    query = {
        "IndexName": "by-city",
        "KeyConditionExpression": "city = :c",
        "ExpressionAttributeValues": {":c": {"S": "Oslo"}},
    }
    expiry = {"Enabled": True, "AttributeName": "until"}
    begun = time.monotonic()
    create(db, table)
    until(lambda: db.put_item(TableName=table, Item={"id": {"S": "7"}, "city": {"S": "Oslo"}}))
    until(lambda: db.query(TableName=table, **query)["Count"])
    until(lambda: db.update_time_to_live(TableName=table, TimeToLiveSpecification=expiry))
    until(lambda: db.delete_table(TableName=table))
    return (time.monotonic() - begun) * 1000


def compare(commands: dict[str, str], rounds: int) -> None:
    print("| server | start | idle memory | round |\n|---|---|---|---|")
    starts: dict[str, list[float]] = {name: [] for name in commands}
    for _ in range(STARTS):
        for name, command in commands.items():
            with started(command) as (_, start_ms):
                starts[name].append(start_ms)
    with contextlib.ExitStack() as stack:
        running = {name: stack.enter_context(started(it))[0] for name, it in commands.items()}
        time.sleep(3)
        memory = {name: resident_mb(server) for name, server in running.items()}
        clients = [client(server) for server in running.values()]
        # The servers take turns, so that a change of the machine's speed affects all of them.
        times = [[round_ms(db, f"table-{n}") for db in clients] for n in range(rounds)]
    for name, own in zip(commands, zip(*times, strict=True), strict=True):
        start, median = statistics.median(starts[name]), statistics.median(own)
        print(f"| {name} | {start:.0f} ms | {memory[name]:.0f} MB | {median:.1f} ms |", flush=True)


def creation_seconds(program: str, kind: str, tables: int) -> float:
    with servers.running(program, kind) as server:
        db, before = client(server), cpu_seconds(server)
        for number in range(tables):
            create(db, f"table-{number}")
        return cpu_seconds(server) - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=COMMAND")
    parser.add_argument("--rounds", type=int, default=51)
    parser.add_argument("--tables", type=int, default=300)
    options = parser.parse_args()
    os.environ.update(servers.CREDENTIALS)
    commands = {"stator local": f"{shlex.quote(options.program)} local --port {{port}}"}
    compare(commands | dict(peer.split("=", 1) for peer in options.peer), options.rounds)
    for kind in ("one node", "three nodes"):
        with servers.running(options.program, kind) as server:
            db = client(server)
            median = statistics.median(round_ms(db, f"table-{n}") for n in range(options.rounds))
        print(f"| {kind} | | | {median:.1f} ms |", flush=True)
    few, many = options.tables // 10, options.tables
    print(f"\n| CPU time to create tables | {few} | {many} | ratio |\n|---|---|---|---|")
    for kind in servers.ARGUMENTS:
        first = statistics.median(creation_seconds(options.program, kind, few) for _ in range(3))
        second = creation_seconds(options.program, kind, many)
        print(f"| {kind} | {first:.2f} s | {second:.2f} s | {second / first:.1f}x |", flush=True)


if __name__ == "__main__":
    main()

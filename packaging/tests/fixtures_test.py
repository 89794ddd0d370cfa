"""Uses the wheel's fixtures as an application's tests would. try_packages.py runs this file."""

import json
import os
import socket
import subprocess
from collections.abc import Iterator
from urllib.parse import urlsplit
from urllib.request import urlopen

import boto3
import pytest
import stator_db

TABLE = {
    "TableName": "music",
    "KeySchema": [{"AttributeName": "artist", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "artist", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def create_table() -> None:
    boto3.client("dynamodb").create_table(**TABLE)


@pytest.mark.parametrize("artist", ["Acme", "No One You Know"])
def test_each_test_gets_an_empty_server(stator: stator_db.Server, artist: str) -> None:
    create_table()
    table = boto3.resource("dynamodb").Table("music")
    table.put_item(Item={"artist": artist})
    assert table.scan()["Items"] == [{"artist": artist}]
    assert boto3.client("dynamodbstreams").meta.endpoint_url == stator.endpoint
    assert urlopen(f"{stator.console}/readyz").status == 200


@pytest.fixture(scope="module")
def foreign() -> Iterator[stator_db.Server]:
    """A server that the package has not started."""
    command = [str(stator_db.program()), "local", "--port", "0", "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        ready = json.loads(process.stdout.readline())
        yield stator_db.Server(ready["endpoint"], ready["admin"])
        process.terminate()


def test_an_earlier_client_sends_nothing(
    foreign: stator_db.Server, request: pytest.FixtureRequest
) -> None:
    early = boto3.client("dynamodb", **foreign.config)
    early.list_tables()
    request.getfixturevalue("stator")
    with pytest.raises(stator_db.EndpointError, match="DeleteTable was not sent"):
        early.delete_table(TableName="music")


class TestAllowedEndpoint:
    @pytest.fixture
    def stator_other_endpoints(self, foreign: stator_db.Server) -> list[str]:
        return [foreign.endpoint]

    @pytest.mark.usefixtures("stator")
    def test_it_is_reached(self, foreign: stator_db.Server) -> None:
        assert boto3.client("dynamodb", **foreign.config).list_tables()["TableNames"] == []


def test_other_tests_keep_their_environment() -> None:
    assert "AWS_ENDPOINT_URL_DYNAMODB" not in os.environ


def test_the_server_stops() -> None:
    with stator_db.local() as server:
        port = urlsplit(server.endpoint).port
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))


@pytest.mark.parametrize(("flags", "expected"), [([], "2"), (["--extensions"], "1")])
def test_only_extensions_apply_a_retry_once(flags: list[str], expected: str) -> None:
    with stator_db.local(*flags) as server:
        db = boto3.client("dynamodb", **server.config)
        db.create_table(**TABLE)
        server.add_fault("error_after", count=1)
        answer = db.update_item(
            TableName="music",
            Key={"artist": {"S": "Acme"}},
            UpdateExpression="ADD n :one",
            ExpressionAttributeValues={":one": {"N": "1"}},
            ReturnValues="UPDATED_NEW",
        )
    assert answer["Attributes"] == {"n": {"N": expected}}


def test_a_failed_start_names_the_reason() -> None:
    with pytest.raises(stator_db.StartError, match="--wrong"), stator_db.local("--wrong"):
        pass


@pytest.mark.usefixtures("stator_session")
class TestSharedServer:
    def test_one_creates_a_table(self) -> None:
        create_table()

    def test_the_next_finds_it(self) -> None:
        assert boto3.client("dynamodb").list_tables()["TableNames"] == ["music"]

"""Uses the wheel's fixtures as an application's tests would. try_packages.py runs this file."""

import os
import socket
from urllib.parse import urlsplit
from urllib.request import urlopen

import boto3
import pytest
import stator_db


def create_table() -> None:
    boto3.client("dynamodb").create_table(
        TableName="music",
        KeySchema=[{"AttributeName": "artist", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "artist", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )


@pytest.mark.parametrize("artist", ["Acme", "No One You Know"])
def test_each_test_gets_an_empty_server(stator: stator_db.Server, artist: str) -> None:
    create_table()
    table = boto3.resource("dynamodb").Table("music")
    table.put_item(Item={"artist": artist})
    assert table.scan()["Items"] == [{"artist": artist}]
    assert boto3.client("dynamodbstreams").meta.endpoint_url == stator.endpoint
    assert urlopen(f"{stator.console}/readyz").status == 200


def test_other_tests_keep_their_environment() -> None:
    assert "AWS_ENDPOINT_URL_DYNAMODB" not in os.environ


def test_the_server_stops() -> None:
    with stator_db.local() as server:
        port = urlsplit(server.endpoint).port
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))


def test_a_failed_start_names_the_reason() -> None:
    with pytest.raises(stator_db.StartError, match="--wrong"), stator_db.local("--wrong"):
        pass


@pytest.mark.usefixtures("stator_session")
class TestSharedServer:
    def test_one_creates_a_table(self) -> None:
        create_table()

    def test_the_next_finds_it(self) -> None:
        assert boto3.client("dynamodb").list_tables()["TableNames"] == ["music"]

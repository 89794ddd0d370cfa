"""The caller for boto3, with its default retries. check.py has the protocol."""

import sys
import threading
from typing import Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError

ONE = {"N": "1"}


def write(client: Any, table: str, operation: str, key: str) -> str:
    if operation == "put":
        item = {"id": {"S": key}, "n": ONE}
        client.put_item(TableName=table, Item=item, ConditionExpression="attribute_not_exists(id)")
        return ""
    answer = client.update_item(
        TableName=table,
        Key={"id": {"S": key}},
        UpdateExpression="ADD n :one",
        ExpressionAttributeValues={":one": ONE},
        ReturnValues="UPDATED_NEW",
    )
    return str(answer["Attributes"]["n"]["N"])


def main(endpoint: str, table: str) -> None:
    client, printing = boto3.client("dynamodb", endpoint_url=endpoint), threading.Lock()

    def call(operation: str, key: str) -> None:
        try:
            result = f"ok {write(client, table, operation, key)}"
        except (BotoCoreError, ClientError) as error:
            result = f"failed {type(error).__name__}"
        with printing:
            print(key, result, flush=True)

    for line in sys.stdin:
        threading.Thread(target=call, args=line.split()).start()


if __name__ == "__main__":
    main(*sys.argv[1:])

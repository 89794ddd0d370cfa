"""The HTTP client. It ignores proxies, and repeats no request."""

import http.client
import json
import ssl
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self
from urllib.parse import urlsplit

from .processes import Failure

STREAM_OPERATIONS = {"ListStreams", "DescribeStream", "GetShardIterator", "GetRecords"}
# Emulators need a signature for its region. Servers without access keys do not verify it.
DYNAMODB_HEADERS = {
    "Content-Type": "application/x-amz-json-1.0",
    "X-Amz-Date": "20260101T000000Z",
    "Authorization": "AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/dynamodb/aws4_request, "
    "SignedHeaders=host;x-amz-date;x-amz-target, Signature=00",
}

# A request of DynamoDB's API: a document, or its JSON if that is encoded already.
Request = Mapping[str, Any] | bytes


def dynamodb_headers(operation: str, call_id: str, attempt: int = 1) -> dict[str, str]:
    """Returns the headers of a request, which name its call and its attempt as those of SDKs do."""
    service = "DynamoDBStreams" if operation in STREAM_OPERATIONS else "DynamoDB"
    return DYNAMODB_HEADERS | {
        "X-Amz-Target": f"{service}_20120810.{operation}",
        "amz-sdk-invocation-id": call_id,
        "amz-sdk-request": f"attempt={attempt}; max=3",
    }


class NoAnswer(Failure):
    """The connection has failed or timed out. The cause is in `__cause__`."""


@dataclass(frozen=True)
class Answer:
    status: int
    body: bytes
    # The target of a redirect. The client does not follow it.
    location: str = ""

    def text(self) -> str:
        return self.body.decode(errors="replace")

    def json(self) -> Any:
        return json.loads(self.body)


class Client:
    """Keeps one connection to a server, and opens another after a failure. For one thread."""

    def __init__(self, url: str, timeout: float = 30, tls: ssl.SSLContext | None = None) -> None:
        self.url = url
        parts = urlsplit(url)
        self._connection = (
            http.client.HTTPSConnection(parts.netloc, timeout=timeout, context=tls)
            if parts.scheme == "https"
            else http.client.HTTPConnection(parts.netloc, timeout=timeout)
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._connection.close()

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Answer:
        """Returns the answer, whatever its status."""
        try:
            self._connection.request(method, path, body, headers or {})
            response = self._connection.getresponse()
            return Answer(response.status, response.read(), response.getheader("Location", ""))
        except (OSError, http.client.HTTPException) as error:
            self.close()
            raise NoAnswer(f"no answer from {self.url}: {error!r}") from error

    def ask(self, operation: str, request: Request) -> Answer:
        """Sends a request of DynamoDB's API. Returns the answer, whatever its status."""
        headers = dynamodb_headers(operation, str(uuid.uuid4()))
        body = request if isinstance(request, bytes) else json.dumps(request).encode()
        return self.request("POST", "/", body, headers)

    def call(self, operation: str, request: Request) -> Any:
        """Returns the document that answers a request of DynamoDB's API, which must succeed."""
        answer = self.ask(operation, request)
        if answer.status != 200:
            raise Failure(f"{operation} has failed: {answer.text()}")
        return answer.json()


def get(url: str, timeout: float = 10) -> Answer | None:
    """Gets a page on a connection of its own. Returns None if the server does not answer."""
    parts = urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    with Client(url, timeout) as client:
        try:
            return client.request("GET", path)
        except NoAnswer:
            return None


def is_ok(url: str, timeout: float = 10) -> bool:
    """Returns whether a page has the status 200."""
    answer = get(url, timeout)
    return answer is not None and answer.status == 200

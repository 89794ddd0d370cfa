# The repository's type check runs without pytest.
# mypy: allow-untyped-decorators
"""Fixtures for pytest. They do nothing until a test asks for one."""

import contextlib
from collections.abc import Iterator

import pytest

from . import Server, local


@contextlib.contextmanager
def _server_in_environment() -> Iterator[Server]:
    with local() as server, pytest.MonkeyPatch.context() as patch:
        for name, text in server.environment.items():
            patch.setenv(name, text)
        # These belong to the credentials of other servers.
        for name in ["AWS_SESSION_TOKEN", "STATOR_CERTS_DIR", "STATOR_KEY_FILE", "STATOR_PROFILE"]:
            patch.delenv(name, raising=False)
        yield server


@pytest.fixture
def stator() -> Iterator[Server]:
    """An empty Stator server for one test. New clients of boto3 connect to it."""
    with _server_in_environment() as server:
        yield server


@pytest.fixture(scope="session")
def stator_session() -> Iterator[Server]:
    """A Stator server that all tests share. New clients of boto3 connect to it."""
    with _server_in_environment() as server:
        yield server

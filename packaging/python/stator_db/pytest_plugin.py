# The repository's type check runs without pytest.
# mypy: allow-untyped-decorators
"""Fixtures for pytest. They do nothing until a test asks for one."""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from . import Server, _guard, local


@contextlib.contextmanager
def _server_in_environment(
    arguments: Sequence[str | Path], other_endpoints: Sequence[str]
) -> Iterator[Server]:
    with local(*arguments) as server, pytest.MonkeyPatch.context() as patch:
        for name, text in server.environment.items():
            patch.setenv(name, text)
        # These belong to the credentials of other servers.
        for name in ["AWS_SESSION_TOKEN", "STATOR_CERTS_DIR", "STATOR_KEY_FILE", "STATOR_PROFILE"]:
            patch.delenv(name, raising=False)
        _guard.install(patch.setattr, other_endpoints)
        yield server


@pytest.fixture(scope="session")
def stator_other_endpoints() -> Sequence[str]:
    """The further URLs at which tests may call DynamoDB. Override it in conftest.py."""
    return []


@pytest.fixture(scope="session")
def stator_arguments() -> Sequence[str | Path]:
    """The flags of `stator local`, such as `--extensions`. Override it in conftest.py."""
    return []


@pytest.fixture
def stator(
    stator_arguments: Sequence[str | Path], stator_other_endpoints: Sequence[str]
) -> Iterator[Server]:
    """A new Stator server for one test. New clients of boto3 connect to it."""
    with _server_in_environment(stator_arguments, stator_other_endpoints) as server:
        yield server


@pytest.fixture(scope="session")
def stator_session(
    stator_arguments: Sequence[str | Path], stator_other_endpoints: Sequence[str]
) -> Iterator[Server]:
    """A Stator server that all tests share. New clients of boto3 connect to it."""
    with _server_in_environment(stator_arguments, stator_other_endpoints) as server:
        yield server


@pytest.fixture
def stator_reset(stator_session: Server) -> Iterator[Server]:
    """The shared server, with its tables emptied. The test's faults end with it."""
    stator_session.clear_faults()
    stator_session.reset()
    yield stator_session
    stator_session.clear_faults()

"""Runs `stator local`, a server with DynamoDB's API for tests."""

import contextlib
import json
import os
import re
import select
import shutil
import subprocess
import tempfile
import warnings
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

from . import _guard
from ._guard import EndpointError
from ._server import FaultKind, RequestError, Server, ServerWarning

__all__ = [
    "EndpointError",
    "FaultKind",
    "RequestError",
    "Server",
    "ServerWarning",
    "StartError",
    "local",
    "program",
]

_START_SECONDS = 60
_STOP_SECONDS = 10
_LOG_BYTES_MAX = 1 << 20
_STORAGE = re.compile(r"--?(dir|dbPath|in-memory|inMemory)(=|$)")
# The log's lines about the flags and the files of `stator local`.
_WARNING = re.compile(r" WARN stator::local\S*: (.*)")


class StartError(RuntimeError):
    """The server did not start."""


def program() -> Path:
    """Returns the `stator` program of this package, also if it is not on PATH."""
    with contextlib.suppress(metadata.PackageNotFoundError):
        for file in metadata.files("stator-db") or []:
            if file.name == "stator" and (path := Path(file.locate())).is_file():
                return path.resolve()
    if found := shutil.which("stator"):
        return Path(found)
    raise StartError("cannot find the stator program; install the stator-db wheel again")


@contextlib.contextmanager
def local(*arguments: str | Path) -> Iterator[Server]:
    """Runs a server on a free port. The arguments are flags of `stator local`.

    With `--extensions`, an SDK's retry takes effect once, as on a cluster.
    """
    command = [str(program()), "local", "--port", "0", "--json", *map(str, arguments)]
    # Any argument of DynamoDB Local would otherwise keep the data in the working directory.
    if not any(map(_STORAGE.match, command)):
        command.append("--in-memory")
    # These variables are meant for other servers, and the program refuses misspelt ones.
    variables = {name: text for name, text in os.environ.items() if not name.startswith("STATOR_")}
    with (
        # A pipe that nobody reads would block the server's log.
        tempfile.TemporaryFile() as log,
        subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, env=variables
        ) as process,
    ):
        try:
            assert process.stdout is not None
            poll = select.poll()
            poll.register(process.stdout, select.POLLIN)
            line = process.stdout.readline() if poll.poll(_START_SECONDS * 1000) else b""
            # The server writes at the file's position, so the read must not move it.
            logged = os.pread(log.fileno(), _LOG_BYTES_MAX, 0).decode(errors="replace")
            if not line.startswith(b"{"):
                reason = logged.strip() or "it printed no address"
                raise StartError(f"stator local did not start: {reason}")
            for warning in _WARNING.findall(logged):
                warnings.warn(warning, ServerWarning, stacklevel=3)
            ready = json.loads(line)
            _guard.running.add(ready["endpoint"])
            try:
                yield Server(ready["endpoint"], ready["admin"])
            finally:
                _guard.running.discard(ready["endpoint"])
        finally:
            process.terminate()
            try:
                process.wait(_STOP_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()

"""Runs `headwater-platform test-cluster`, and exchanges JSON lines with it."""

from __future__ import annotations

import contextlib
import csv
import json
import os
import selectors
import subprocess
import threading
from pathlib import Path
from typing import Any

PROGRAM = "headwater-platform"
PROTOCOL_VERSION = 1
# The program's own timeouts are shorter, so only a frozen program reaches this one.
RESPONSE_TIMEOUT_S = 600
EXIT_TIMEOUT_S = 30
READ_BYTES = 65536


class ClusterError(Exception):
    """The cluster did not start, rejected a command, or has ended."""


class Process:
    """The program ends with this Python process, so it needs no finalizer."""

    def __init__(self, flags: list[str]) -> None:
        self._owner_pid = os.getpid()
        self._lock = threading.RLock()
        self._last_id = 0
        self._unread = b""
        self._closed = False
        # A response is outstanding. This stays true if the caller is interrupted.
        self.busy = True
        try:
            self._child = subprocess.Popen(
                [find_program(), "test-cluster", *flags],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                # A forked child would flush its copy of a buffer.
                bufsize=0,
                # Ctrl-C in a debugger must not reach the cluster.
                start_new_session=True,
            )
        except (OSError, ValueError) as error:
            raise ClusterError(f"cannot run {PROGRAM}: {error}") from None
        assert self._child.stdin and self._child.stdout
        self._input, self._output = self._child.stdin, self._child.stdout
        try:
            self.greeting = self._receive(RESPONSE_TIMEOUT_S)
        except BaseException:
            self.close()
            raise

    @property
    def inherited(self) -> bool:
        """Whether the caller is a forked child. It shares the pipes, and would take its parent's responses."""
        return os.getpid() != self._owner_pid

    def call(self, command: str, timeout_s: float = RESPONSE_TIMEOUT_S, **fields: object) -> dict[str, Any]:
        __tracebackhide__ = True
        if self.inherited:
            raise ClusterError("only the process that started the cluster can send commands")
        with self._lock:
            if self._closed:
                raise ClusterError("the cluster is closed")
            self._send(command, fields)
            return self._receive(timeout_s)

    def close(self) -> None:
        if self.inherited:
            return
        self._closed = True
        try:
            # An outstanding command may take a minute, so a busy program is killed. Its cleanup process removes the data.
            if not self.busy:
                # Closing the input is not enough, because a forked child may hold the pipe open.
                self._send("shutdown", {})
                self._wait()
        finally:
            self._child.kill()
            self._child.wait()
            with self._lock:
                self._input.close()
                self._output.close()

    def _send(self, command: str, fields: dict[str, object]) -> None:
        self._last_id += 1
        request = {"version": PROTOCOL_VERSION, "id": self._last_id, "command": command}
        request.update({name: value for name, value in fields.items() if value is not None})
        try:
            line = json.dumps(request, allow_nan=False).encode() + b"\n"
        except (TypeError, ValueError) as error:
            raise ClusterError(f"invalid argument of {command}: {error}") from None
        self.busy = True
        # If the program has ended, the next read reports it.
        with contextlib.suppress(BrokenPipeError):
            while line:
                line = line[self._input.write(line) :]

    def _receive(self, timeout_s: float) -> dict[str, Any]:
        __tracebackhide__ = True
        other_output = ""
        while (line := self._read_line(timeout_s)) is not None:
            try:
                response: dict[str, Any] = json.loads(line)
                ok = response["ok"]
            except (ValueError, TypeError, KeyError):
                other_output += f"\n{line}"
                continue
            # Skip the responses to interrupted commands. The response to an unreadable command has no id.
            if response.get("id") in (None, self._last_id):
                self.busy = False
                if not ok:
                    raise ClusterError(response["error"])
                return response
        if self._closed:
            raise ClusterError("the cluster is closed")
        code = self._wait()
        cause = f"signal {-code}" if code and code < 0 else f"exit code {code}"
        raise ClusterError(f"the cluster has ended with {cause}{other_output}")

    def _read_line(self, timeout_s: float) -> str | None:
        with selectors.DefaultSelector() as selector:
            selector.register(self._output, selectors.EVENT_READ)
            while b"\n" not in self._unread:
                if not selector.select(timeout_s):
                    raise ClusterError(f"the cluster did not respond within {timeout_s} s")
                if not (chunk := self._output.read(READ_BYTES)):
                    return None
                self._unread += chunk
        line, self._unread = self._unread.split(b"\n", 1)
        return line.decode(errors="replace")

    def _wait(self) -> int | None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._child.wait(EXIT_TIMEOUT_S)
        return self._child.returncode


def find_program() -> str:
    """Ignores PATH, which lacks a virtual environment that is not activated, and may have another version."""
    if given := os.environ.get("HEADWATER_PLATFORM"):
        return given
    site = Path(__file__).parent.parent
    # `pip install --target` puts the programs here, but records another path.
    candidates = [site / "bin" / PROGRAM]
    for record in site.glob("headwater-*.dist-info/RECORD"):
        candidates += [site / row[0] for row in csv.reader(record.read_text("utf-8").splitlines()) if row]
    for path in candidates:
        if path.name == PROGRAM and path.is_file():
            return str(path)
    raise ClusterError(f"cannot find {PROGRAM}: install the wheel again, or set HEADWATER_PLATFORM to the program's path")

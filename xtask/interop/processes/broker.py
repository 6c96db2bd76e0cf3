"""One broker of ours."""
import shutil
import signal
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from harness import PATIENCE_S, Skip, run
from processes.ports import port_of
from processes.program import BROKER, CLI, Program, Settings, clean_environment, set_flags

# Version 0, with its length prefix.
API_VERSIONS = bytes([0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0])


class Node(Program):
    """A program that contains a broker."""

    def place(self, name: str, folder: Path) -> Settings:
        """Chooses the address and the log directory, and gives their settings."""
        folder.mkdir(exist_ok=True)
        self.port, self.data, self.backup = port_of(name), folder / "data", folder / "backup"
        self.at = f"127.0.0.1:{self.port}"
        return {"listeners": f"PLAINTEXT://{self.at}", "log.dirs": self.data, "metrics.listener": ""}

    def serving(self) -> Self:
        """Waits for an answer, because a broker opens its ports before it locks and recovers its log directory.

        A member of a cluster answers only when it has joined, so start a majority first.
        """
        def check() -> None:
            try:
                with socket.create_connection(("127.0.0.1", self.port), PATIENCE_S) as probe:
                    probe.sendall(API_VERSIONS)
                    answer = probe.recv(4096)
            except OSError:
                answer = b""
            assert answer, f"{self.name} does not answer: {self.said()[-400:]}"

        try:
            self.wait_until(check, pause_s=0.01)
        except AssertionError:
            # No `with` has taken the process yet, and the next case needs its port.
            self.kill()
            raise
        return self

    def stop(self, number: signal.Signals = signal.SIGTERM, verify: bool = True) -> int:
        """Gives the exit code. A clean stop must leave nothing for `headwater log verify` to find."""
        status = super().stop(number)
        if status == 0 and verify and CLI:
            done = subprocess.run([CLI, "log", "verify", self.data], capture_output=True, text=True, env=clean_environment(),
                                  timeout=120, check=False)
            assert done.returncode == 0, f"log verify after a clean stop: {done.stdout}{done.stderr}"
        return status

    def back_up(self) -> None:
        """Copies the log directory, as docs/operating/backup.md says. The process must have ended."""
        shutil.rmtree(self.backup, ignore_errors=True)
        self.backup.mkdir()
        run(["cp", "-a", self.data, self.backup / "headwater"])

    def restore(self) -> None:
        """Replaces the log directory by the last backup. Without a backup the data is lost. The process must have ended."""
        shutil.rmtree(self.data)
        if self.backup.exists():
            run(["cp", "-a", self.backup / "headwater", self.data])


class Broker(Node):
    """`headwater-broker`. Brokers with the same name have the same port."""

    def __init__(self, folder: Path, *settings: Settings, flags: Sequence[str | Path] = (), name: str = "broker",
                 program: str | Path = BROKER) -> None:
        if not program:
            raise Skip("HEADWATER_BROKER names no binary")
        super().__init__(name, [program, *set_flags(self.place(name, folder), *settings), *flags], folder, folder / "output.txt")

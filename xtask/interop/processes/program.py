"""One process, with its directory, settings and log."""
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path
from typing import IO, Any, Self, TypeVar

from harness import PATIENCE_S, PAUSE_S, eventually, run

# The runner names only the programs that the round needs.
BROKER, PLATFORM, CLI = (os.environ.get(f"HEADWATER_{name}", "") for name in ("BROKER", "PLATFORM", "CLI"))

T = TypeVar("T")
# One `key=value`, or several settings.
Settings = str | Mapping[str, object]


def assignments(*settings: Settings) -> list[str]:
    """One `key=value` for each key. A later value replaces an earlier one."""
    merged: dict[str, object] = {}
    for it in settings:
        merged.update([it.partition("=")[::2]] if isinstance(it, str) else it.items())
    return [f"{key}={value}" for key, value in merged.items()]


def set_flags(*settings: Settings) -> list[str]:
    return [f"--set={it}" for it in assignments(*settings)]


def write_properties(file: Path, *settings: Settings) -> str:
    file.write_text("".join(f"{it}\n" for it in assignments(*settings)))
    return str(file)


def clean_environment() -> dict[str, str]:
    """Leaves out the variables that our programs would take as settings or credentials."""
    return {key: value for key, value in os.environ.items() if not key.startswith(("HEADWATER_", "CONNECT_", "AWS_"))}


@contextmanager
def temporary_folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="headwater-process-", ignore_cleanup_errors=True) as folder:
        yield Path(folder)


def command_line(*words: object) -> Any:
    """The JSON output of `headwater`."""
    return json.loads(run([CLI, *map(str, words), "-o", "json"]))


def cpu_ticks(stat: str) -> int:
    """The user and system time in a file `stat` of /proc."""
    return sum(map(int, stat.rpartition(")")[2].split()[11:13]))


class Program:
    """It starts at once, and is killed at the end of a `with`, after all that `at_end` holds.

    Without a `log`, its output goes to the round's log.
    """

    # The limits of `wait_until` and of `stop`.
    patience_s: float = PATIENCE_S
    stop_s: float = PATIENCE_S
    stdin = subprocess.DEVNULL

    def __init__(self, name: str, command: Sequence[str | Path], folder: Path, log: Path | None = None,
                 on_line: Callable[[str], None] | None = None) -> None:
        """A thread gives `on_line` the standard output. Without a `log`, it also gets the standard error."""
        self.name, self.command, self.folder, self.log, self.on_line = name, command, folder, log, on_line
        self.at_end = ExitStack()
        self.start()

    def start(self, *flags: str | Path) -> None:
        with self.log.open("a") if self.log else nullcontext(sys.stderr) as log:
            self.process = subprocess.Popen([*self.command, *flags], stdin=self.stdin, stdout=subprocess.PIPE if self.on_line else log,
                                            stderr=log if self.log else subprocess.STDOUT, cwd=self.folder, env=clean_environment())
        if self.on_line:
            self.reader = threading.Thread(target=follow, args=[self.process.stdout, self.on_line], daemon=True)
            self.reader.start()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Gives the exit code."""
        self.process.send_signal(number)
        return self.process.wait(self.stop_s)

    def freeze(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def said(self) -> str:
        return self.log.read_text(errors="replace") if self.log else "the round's log has its output"

    def must_live(self) -> None:
        """Raises no AssertionError, so that a wait ends at once."""
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} has ended with {self.process.returncode}: {self.said()[-400:]}")

    def wait_until(self, check: Callable[[], T], pause_s: float = PAUSE_S) -> T:
        """As `eventually`, but fails at once if the process has ended."""
        def attempt() -> T:
            self.must_live()
            return check()

        return eventually(attempt, self.patience_s, pause_s)

    @property
    def pid(self) -> int:
        return self.process.pid

    def cpu_s(self) -> float:
        return cpu_ticks(Path(f"/proc/{self.pid}/stat").read_text()) / os.sysconf("SC_CLK_TCK")

    def memory_mb(self, field: str = "VmHWM") -> float:
        """The peak of the resident memory, or with VmRSS its present size."""
        return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{self.pid}/status").read_text())[0]) * 1024 / 1e6

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.at_end.close()
        finally:
            self.kill()


def follow(output: IO[bytes], on_line: Callable[[str], None]) -> None:
    for line in output:
        on_line(line.decode(errors="replace"))

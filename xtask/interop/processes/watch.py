"""Ends a long wait for connectors early if a process or a task has given up."""
import time
from collections.abc import Callable, Sequence
from typing import TypeVar

from harness import LONG_PATIENCE_S, eventually, say
from processes.program import Program
from processes.services import Worker

T = TypeVar("T")
LOOK_EVERY_S = 10


class Watch:
    """A task may be FAILED for `failed_s`, because the status of a fenced task stays until its successor writes a new one."""

    def __init__(self, workers: Sequence[Worker], *others: Program, failed_s: float) -> None:
        self.worker, self.programs, self.failed_s = workers[0], [*others, *workers], failed_s
        self.failed_since: float | None = None

    def wait_until(self, check: Callable[[], T]) -> T:
        looked = time.monotonic()

        def attempt() -> T:
            nonlocal looked
            try:
                return check()
            except AssertionError as error:
                if time.monotonic() > looked + LOOK_EVERY_S:
                    looked = time.monotonic()
                    say(f"waiting, because {error}")
                    self.look()
                raise

        return eventually(attempt, LONG_PATIENCE_S, pause_s=0.25)

    def look(self) -> None:
        for program in self.programs:
            program.must_live()
        failed = [it for it in self.worker.tasks() if it["state"] == "FAILED"]
        self.failed_since = (self.failed_since or time.monotonic()) if failed else None
        if self.failed_since and time.monotonic() > self.failed_since + self.failed_s:
            raise RuntimeError(f"tasks have failed: {failed}")

"""What every scripted round shares: cases, their lines, and the counts at the end.

A round is a program that takes `--bootstrap HOST:PORT` and plays one foreign client against
whatever Kafka-compatible broker answers there. It prints one line a case (name, PASS, FAIL or
SKIP, seconds, note) and at the end 'N passed, N failed, N skipped'; it fails when a case failed.
Every case makes topics of its own, so that rounds may share a broker.
"""
import argparse
import asyncio
import os
import subprocess
import sys
import tempfile
import time
import traceback
import uuid
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

# Only a case that fails waits this long. On a busy machine a process may not run for seconds.
PATIENCE_S = 60
# The same for rounds with connectors. A restart of all servers takes minutes on a busy machine.
LONG_PATIENCE_S = 420
PAUSE_S = 0.1

T = TypeVar("T")

# It holds what several cases share, and `main` closes it.
AT_END = ExitStack()
SCRATCH = Path(AT_END.enter_context(tempfile.TemporaryDirectory(prefix="headwater-round-")))

_cases = []


def case(function, name=None):
    """Registers a function, plain or async, as a case. It passes when it returns."""
    _cases.append((name or function.__name__, function))
    return function


class Skip(Exception):
    """Raised by a case that does not apply, with the reason."""


def arguments():
    parser = argparse.ArgumentParser()
    parser.add_argument("--bootstrap", default="127.0.0.1:9092")
    parser.add_argument("--run", default="", help="only cases whose name contains this")
    parser.add_argument("--verbose", action="store_true", help="print the trace of a failure")
    return parser.parse_args()


_arguments = None


def bootstrap():
    """HOST:PORT of the broker under test."""
    global _arguments
    if _arguments is None:
        _arguments = arguments()
    return _arguments.bootstrap


def topic(prefix="interop"):
    """A name nobody else has."""
    return f"{prefix}-{uuid.uuid4().hex[:10]}"


def numbers_in(text: str) -> list[int]:
    """Reads a range such as `0..50`, or a list such as `7,12`."""
    return list(range(*map(int, text.split("..")))) if ".." in text else [int(it) for it in text.split(",")]


def equal(found, wanted, what=""):
    """Fails, showing both, when they differ."""
    if found != wanted:
        raise AssertionError(f"{what + ': ' if what else ''}found {found!r}, wanted {wanted!r}")


def same_records(found, wanted, what):
    """As `equal`, but shows only the first difference."""
    for one, other in zip(found, wanted):
        equal(one, other, what)
    equal(len(found), len(wanted), f"the length of {what}")


def contains(text, *parts):
    """Fails when one of the parts is not in the text."""
    for part in parts:
        if part not in text:
            raise AssertionError(f"no {part!r} in {text[-1500:]!r}")


def raises(kinds, function, *positional, **named):
    """Fails unless the call raises one of the kinds; gives what it raised."""
    try:
        result = function(*positional, **named)
    except kinds as error:
        return error
    raise AssertionError(f"no error, but {result!r}")


def say(text: str) -> None:
    """Writes to the round's log."""
    print(f"== {time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


def eventually(check: Callable[[], T], seconds: float = PATIENCE_S, pause_s: float = PAUSE_S,
               errors: tuple[type[Exception], ...] = (AssertionError,)) -> T:
    """Repeats the check while it raises one of the errors. A costly check pauses longer, to leave the processor to the servers."""
    end = time.monotonic() + seconds
    while True:
        began = time.thread_time()
        try:
            return check()
        except errors:
            left_s = end - time.monotonic()
            if left_s < 0:
                raise
        # A pause below the default belongs to a measurement, and stays as it is.
        cost_s = 10 * (time.thread_time() - began) if pause_s >= PAUSE_S else 0
        time.sleep(min(max(pause_s, cost_s), left_s))


async def eventually_async(check):
    """The same for an async check."""
    loop = asyncio.get_running_loop()
    return await asyncio.to_thread(eventually, lambda: asyncio.run_coroutine_threadsafe(check(), loop).result(2 * PATIENCE_S))


def reach(progress: Callable[[], int], goal: int, wait: Callable[[Callable[[], int]], int] = eventually) -> int:
    """Waits as long as the progress grows, and gives the first value that has reached the goal. `wait` waits for one step."""
    def grown() -> int:
        now = progress()
        assert now > reached, f"the progress stands at {now} of {goal}"
        return now

    reached = progress()
    while reached < goal:
        time.sleep(PAUSE_S / 2)
        reached = wait(grown)
    return reached


def run(command, text_in=None, fails=False, timeout=60):
    """Runs a program, gives what it printed, and fails when its exit status is not as wanted."""
    done = subprocess.run(
        command, input=text_in, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout,
        stdin=subprocess.DEVNULL if text_in is None else None, encoding="utf-8", errors="replace")
    if (done.returncode != 0) != fails:
        shown = " ".join(str(word) for word in command)
        raise AssertionError(f"`{shown}`: exit status {done.returncode}: {done.stdout[-1500:]}")
    return done.stdout


def main():
    """Runs every case registered, one after the other, and then what cleans up."""
    bootstrap()
    counts = {"PASS": 0, "FAIL": 0, "SKIP": 0}
    for name, function in _cases:
        if _arguments.run not in name:
            continue
        began, note = time.monotonic(), ""
        try:
            result = function()
            if asyncio.iscoroutine(result):
                asyncio.run(asyncio.wait_for(result, 2 * PATIENCE_S))
            state = "PASS"
        except Skip as reason:
            state, note = "SKIP", str(reason)
        except Exception as error:  # whatever a client raises is a finding, not the round's end
            state, note = "FAIL", f"{type(error).__name__}: {error}"
            where = traceback.extract_tb(error.__traceback__)
            own = [frame.lineno for frame in where if os.path.basename(frame.filename).startswith("round_")]
            note = f"line {own[-1] if own else '?'}: " + note
            if _arguments.verbose:
                traceback.print_exc()
        counts[state] += 1
        seconds = time.monotonic() - began
        note = " ".join(note.split())[:600]
        print(f"{name:48} {state:7} {seconds:7.2f}  {note}".rstrip(), flush=True)
    print(f"{counts['PASS']} passed, {counts['FAIL']} failed, {counts['SKIP']} skipped", flush=True)
    AT_END.close()
    # A client's threads that will not end must not keep the round from ending.
    sys.stdout.flush()
    os._exit(1 if counts["FAIL"] or not counts["PASS"] else 0)

"""The command mode on a terminal, and its credentials in librdkafka."""
import os
import select
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

PROGRAM = "headwater-platform test-cluster"
TIMEOUT_S = 600

# It counts its interrupts. SIGTERM comes through the cluster's program, and so follows any forwarded interrupt.
COUNTER = """
import os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT, signal.SIGTERM])
print("read", input("name? ").upper())
signal.sigwait([signal.SIGINT])
os.kill(os.getppid(), signal.SIGTERM)
signal.sigwait([signal.SIGTERM])
sys.exit(20 + (signal.SIGINT in signal.sigpending()))
"""

PRODUCER = """
import os, confluent_kafka
names = "bootstrap.servers security.protocol sasl.mechanism sasl.username sasl.password ssl.ca.location".split()
producer = confluent_kafka.Producer({name: os.environ["KAFKA_" + name.upper().replace(".", "_")] for name in names})
producer.produce("orders", b"tea", on_delivery=lambda error, record: print(error, record.offset()))
producer.flush(120)
"""


class Terminal:
    """An interactive shell with job control."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor, self.unread = descriptor, ""

    def type(self, text: str) -> None:
        os.write(self.descriptor, text.encode())

    def expect(self, text: str) -> str:
        """Returns the output before the text."""
        while text not in self.unread:
            assert select.select([self.descriptor], [], [], TIMEOUT_S)[0], self.unread
            self.unread += os.read(self.descriptor, 4096).decode()
        before, _, self.unread = self.unread.partition(text)
        return before


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    ours, theirs = os.openpty()
    start = "import os; os.login_tty(0); os.execv('/bin/sh', ['sh', '-i'])"
    with subprocess.Popen([sys.executable, "-c", start], stdin=theirs):
        os.close(theirs)
        yield Terminal(ours)
        os.close(ours)


def test_the_command_reads_the_terminal_and_gets_one_interrupt(terminal: Terminal, tmp_path: Path) -> None:
    (tmp_path / "counter.py").write_text(COUNTER)
    terminal.type(f"{PROGRAM} -- {shlex.join([sys.executable, str(tmp_path / 'counter.py')])}\n")
    terminal.expect("name? ")
    terminal.type("ada\n")
    terminal.expect("read ADA")
    terminal.type("\x03")
    terminal.expect("exit code ")
    assert terminal.expect("\n").startswith("20")


def test_a_background_job_does_not_read_the_terminal(terminal: Terminal) -> None:
    terminal.type(f"{PROGRAM} &\n")
    terminal.expect('"control":"')
    socket = terminal.expect('"')
    for command in ["restart", "shutdown"]:
        subprocess.run([*PROGRAM.split(), "control", "--socket", socket, f'{{"command":"{command}"}}'],
                       timeout=TIMEOUT_S, check=True)


def test_a_foreground_job_takes_commands_from_the_terminal(terminal: Terminal) -> None:
    terminal.type(f'{PROGRAM}; echo "code"=$?\n')
    terminal.expect('"ok":true')
    terminal.type('{"command":"now"}\n\x04')
    terminal.expect("now_ms")
    terminal.expect("code=0")


def test_librdkafka_logs_in_with_the_variables() -> None:
    command = [*PROGRAM.split(), "--sasl", "--tls", "--", sys.executable, "-c", PRODUCER]
    assert subprocess.check_output(command, text=True, timeout=TIMEOUT_S) == "None 0\n"

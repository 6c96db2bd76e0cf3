"""Foreign servers, which the scripts in xtask/tools start and kill."""
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from harness import LONG_PATIENCE_S, equal, run
from processes.ports import port_of

SERVERS, KAFKA = (Path(__file__).parents[2] / "tools" / name for name in ("servers", "apache-kafka"))
# The distance between the ports of two nodes of Apache Kafka.
KAFKA_NODE_PORTS = 10


class Server:
    """A server from xtask/tools/servers. Its lease kills it if the round dies."""

    def __init__(self, name: str, *arguments: str) -> None:
        self.name, self.arguments = name, arguments
        self.lease = subprocess.Popen([SERVERS, "lease", name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                      start_new_session=True)
        assert self.lease.stdout
        port, self.folder = self.lease.stdout.readline().rstrip("\n").split(" ", 1)
        self.port = int(port)

    def start(self) -> None:
        run([SERVERS, "start", self.name, self.folder, str(self.port), *self.arguments], timeout=None)

    def kill(self) -> None:
        run([SERVERS, "kill", self.name, self.folder], timeout=None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.lease.communicate()


class Kafka:
    """Apache Kafka with at most three nodes. It runs during a `with`, and is killed after all that `at_end` holds."""

    def __init__(self, folder: Path, *words: str, name: str = "Apache Kafka") -> None:
        self.folder, self.words, self.port, self.at_end = folder, words, port_of(name, 3 * KAFKA_NODE_PORTS), ExitStack()
        self.at = self.address(1)

    def address(self, node: int) -> str:
        return f"127.0.0.1:{self.port + KAFKA_NODE_PORTS * (node - 1)}"

    def start(self) -> None:
        # A broker would inherit a pipe, and the read would not end.
        with self.folder.with_suffix(".txt").open("w+", encoding="utf-8") as said:
            done = subprocess.run([KAFKA, "start", "--dir", self.folder, "--port", str(self.port), *self.words], stdin=subprocess.DEVNULL,
                                  stdout=said, stderr=said, timeout=LONG_PATIENCE_S, check=False)
            said.seek(0)
            equal(done.returncode, 0, said.read())

    def kill(self) -> None:
        run([KAFKA, "stop", "--kill", self.folder])

    def pids(self) -> list[int]:
        return [int(line) for line in (self.folder / "pids").read_text().split()]

    @property
    def pid(self) -> int:
        return self.pids()[0]

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.at_end.close()
        finally:
            self.kill()

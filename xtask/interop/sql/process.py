"""SQL servers that a round starts, kills and starts again. HEADWATER_PLATFORM names the binary."""
import json
import os
import tempfile
from collections.abc import Callable
from typing import Any

from brokers import FIRST_PORT
from harness import PATIENCE_S, eventually
from registry.process import Registry


class Server(Registry):
    """One process with a port and a state folder of its own."""

    def __init__(self, brokers: str, service: str, number: int, *settings: str) -> None:
        self.port, self.state = FIRST_PORT + 20 + number, tempfile.TemporaryDirectory()
        self.url = f"http://127.0.0.1:{self.port}"
        self.command = [os.environ["HEADWATER_PLATFORM"], "sql", "--bootstrap-server", brokers, "--listen", self.url]
        own = [f"ksql.service.id={service}", f"ksql.streams.state.dir={self.state.name}", "ksql.internal.topic.replicas=1"]
        self.command += [word for setting in [*own, *settings] for word in ("--set", setting)]
        self.start()

    def run(self, statements: str) -> Any:
        return self.call("/ksql", {"ksql": statements})

    def rows(self, query: str) -> list[Any]:
        status, text = self.send("/query-stream", {"sql": query})
        assert status == 200, f"{query}: {status} {text}"
        return [json.loads(line) for line in text.splitlines()[1:]]

    def expect(self, query: str, rows: list[Any]) -> None:
        def check() -> None:
            found = self.rows(query)
            assert found == rows, f"{query} gives {found}, not {rows}"

        self.wait_until(check)

    def wait_until(self, check: Callable[[], Any]) -> Any:
        return eventually(check, 3 * PATIENCE_S)

    def __exit__(self, *_: object) -> None:
        self.kill()
        self.state.cleanup()

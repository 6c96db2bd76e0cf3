"""`headwater-platform` with a broker, and with some services in the same process."""
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness import LONG_PATIENCE_S, PATIENCE_S
from processes.broker import Node
from processes.http import send
from processes.ports import port_of
from processes.program import PLATFORM, Settings, write_properties

SERVICES = ["registry", "connect", "sql", "rest", "console"]
# Groups begin at once, and may have short sessions.
QUICK_GROUPS = {"group.initial.rebalance.delay.ms": 0, "group.min.session.timeout.ms": 1000}


class Platform(Node):
    """`config` is its file of settings, in which those of a service begin with the service's name."""

    patience_s, stop_s = LONG_PATIENCE_S, 2 * PATIENCE_S

    def __init__(self, folder: Path, *settings: Settings, services: Sequence[str] = (), name: str = "platform", log: Path | None = None,
                 program: Sequence[str] = (PLATFORM,)) -> None:
        self.registry, self.connect = port_of(f"{name} registry"), port_of(f"{name} connect")
        ports = {f"{it}.port": port_of(f"{name} {it}") for it in services}
        self.config = write_properties(folder / "server.properties", self.place(name, folder), ports, *settings)
        parts = ["--without", ",".join(it for it in SERVICES if it not in services)] if services else ["broker"]
        super().__init__(name, [*program, *parts, "--config", self.config], folder, log)

    def call(self, port: int, request: str, body: object = None) -> Any:
        """Repeats the request until it succeeds."""
        return self.wait_until(lambda: send(port, request, body))

"""Several brokers of ours that form a cluster."""
import signal
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Self

from harness import equal, eventually, run, say
from processes.broker import Broker
from processes.ports import address_of
from processes.program import BROKER, CLI, Settings, command_line, temporary_folder

VOTERS = (1, 2, 3)
AUTO_JOIN = "controller.quorum.auto.join.enable=true"
PATIENCE_S = 90


def node_address(node: int, listener: str = "") -> str:
    return address_of(f"node {node} {listener}".strip())


def listeners(node: int) -> str:
    controller = f",CONTROLLER://{node_address(node, 'controller')}" if node in VOTERS else ""
    return f"PLAINTEXT://{node_address(node)}{controller}"


class Cluster:
    """`own` gives the settings of one node. `running` has the nodes that are not stopped.

    At the end of a `with`, the nodes' logs go to the round's log, and no node may have panicked.
    """

    def __init__(self, *settings: Settings, own: Callable[[int], Settings] = lambda _: {}) -> None:
        self.common, self.own, self.at_end = settings, own, ExitStack()
        self.folder = self.at_end.enter_context(temporary_folder())
        self.running: dict[int, Broker] = {}

    @property
    def at(self) -> str:
        return ",".join(broker.at for broker in self.running.values())

    def home(self, node: int) -> Path:
        return self.folder / f"node-{node}"

    def settings(self, node: int) -> list[Settings]:
        return [{"node.id": node, "log.dirs": self.home(node) / "data", "listeners": listeners(node), "controller.listener.names": "CONTROLLER",
                 "controller.quorum.bootstrap.servers": ",".join(node_address(it, "controller") for it in VOTERS)}, *self.common, self.own(node)]

    def spawn(self, node: int, program: str | Path = BROKER) -> Broker:
        return self.at_end.enter_context(Broker(self.home(node), *self.settings(node), name=f"node {node}", program=program))

    def launch(self, *nodes: int, program: str | Path = BROKER) -> None:
        """Starts the nodes, and waits until they answer."""
        say(f"start of {nodes}")
        self.running |= {node: self.spawn(node, program) for node in nodes}
        for node in nodes:
            self.running[node].serving()

    def start(self, *nodes: int, health: tuple[str, ...] = ()) -> None:
        """Also waits until the cluster of the voters is whole and healthy."""
        self.launch(*nodes)
        eventually(lambda: equal(self.brokers(), dict.fromkeys(VOTERS, "active")), PATIENCE_S)
        self.wait_for_health(*health)

    def stop(self, node: int, number: signal.Signals = signal.SIGTERM, verify: bool = True) -> None:
        say(f"{number.name} to node {node}")
        equal(self.running.pop(node).stop(number, verify), 0 if number == signal.SIGTERM else -number, f"the exit status of node {node}")

    def kill(self, node: int) -> None:
        self.stop(node, signal.SIGKILL)

    def wait_for_health(self, *words: str) -> None:
        eventually(lambda: run([CLI, "-b", self.at, "cluster", "health", *words]), PATIENCE_S)

    def brokers(self, at: str | None = None) -> dict[int, str]:
        found = command_line("-b", at or self.at, "cluster", "describe", "--fenced")["brokers"]
        return {one["id"]: "fenced" if one["fenced"] else "active" for one in found}

    def partitions(self, topic: str) -> Any:
        return command_line("-b", self.at, "topic", "describe", topic)["topics"][0]["partitions"]

    def quorum(self) -> Any:
        return command_line("-b", self.at, "quorum", "describe")

    def roles(self) -> list[str]:
        return sorted(one["role"] for one in self.quorum()["members"])

    def controller(self) -> int:
        return int(eventually(self.quorum, PATIENCE_S)["leader"])

    def others(self) -> list[int]:
        """The running nodes without the active controller."""
        return sorted(set(self.running) - {self.controller()})

    def logs(self) -> str:
        return "".join(f"== {file.parent.name}\n{file.read_text(errors='replace')}" for file in sorted(self.folder.glob("node-*/output.txt")))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        with self.at_end:
            logs = self.logs()
            print(logs, file=sys.stderr)
            assert failure or "panicked" not in logs, "a node has panicked"

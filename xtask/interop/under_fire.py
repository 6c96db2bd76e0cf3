"""Three nodes under fire, and Apache Kafka's verifiable clients beside them. Their logs go to the standard error."""
import json
import re
import signal
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

from brokers import Folder
from folders import CLI, command_line
from harness import equal, eventually, run
from java_tools import script, tool
from nodes import PORTS, member, quorum, roles, settings_of

PATIENCE_S = 90
PARTITIONS = range(3)


def say(text):
    print(f"== {text}", file=sys.stderr, flush=True)


def own_listener(node):
    """The address of a listener that only this node has.

    Apache's admin client sends most requests to any broker that it knows. At this address it learns of one broker.
    """
    return f"127.0.0.1:{PORTS[node] + 2}"


class Cluster:
    """Three nodes. `running` has those that are not stopped."""

    def __init__(self, folder, at_end):
        self.folder, self.at_end, self.running = folder, at_end, {}

    @property
    def at(self):
        return ",".join(broker.at for broker in self.running.values())

    def settings(self, node):
        settings = settings_of(node)
        settings["listeners"] += f",ONLY{node}://{own_listener(node)}"
        return {**settings, "process.roles": "broker,controller", "log.dirs": self.folder / f"node-{node}" / "data",
                "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,ONLY{node}:PLAINTEXT"}

    def start(self, *nodes, health=()):
        say(f"start of {nodes}")
        for node in nodes:
            self.running[node] = self.at_end.enter_context(member(self.folder, node, self.settings(node)))
        for node in nodes:
            self.running[node].serving()
        eventually(lambda: equal(self.brokers(), dict.fromkeys(PORTS, "active")), PATIENCE_S)
        self.wait_for_health(*health)

    def stop(self, node, number=signal.SIGTERM):
        say(f"{number.name} to node {node}")
        equal(self.running.pop(node).stop(number), 0 if number == signal.SIGTERM else -number, "the exit status")

    def wait_for_health(self, *words):
        eventually(lambda: run([CLI, "-b", self.at, "cluster", "health", *words]), PATIENCE_S)

    def brokers(self, at=None):
        found = command_line("-b", at or self.at, "cluster", "describe", "--fenced")["brokers"]
        return {one["id"]: "fenced" if one["fenced"] else "active" for one in found}

    def controller(self):
        return eventually(lambda: quorum(self.at), PATIENCE_S)["leader"]

    def others(self):
        """The running nodes without the active controller."""
        return sorted(set(self.running) - {self.controller()})

    def forward(self, node, name, *words, command=(), **named):
        """Runs a tool that reaches only this node. `command` stands before the address, and `words` after it."""
        found = tool(name, *command, "--bootstrap-server", own_listener(node), *words, **named)
        say(f"{name} through node {node}: {found}")
        assert self.controller() != node, f"node {node} has become the active controller"
        return found

    def logs(self):
        return "".join(f"== {file.parent.name}\n{file.read_text(errors='replace')}"
                       for file in sorted(self.folder.glob("node-*/output.txt")))


@contextmanager
def three_nodes():
    """Gives a healthy cluster. No node may log an error while it runs."""
    with Folder() as folder, ExitStack() as at_end:
        cluster = Cluster(Path(folder), at_end)
        try:
            cluster.start(*PORTS)
            eventually(lambda: equal(roles(cluster.at), ["leader", "voter", "voter"]), PATIENCE_S)
            # The leader records the directory id of each voter soon after the first election.
            eventually(lambda: equal([one["id"] for one in quorum(cluster.at)["members"] if not one["directory_id"]],
                                     [], "voters without a directory id"))
            yield cluster
        finally:
            logs = cluster.logs()
            print(logs, file=sys.stderr)
        equal(re.findall(r".*(?:\bERROR\b|panicked).*", logs)[:3], [], "errors of the nodes")


class Client:
    """One of Apache's verifiable clients. It prints each event as a line of JSON."""

    def __init__(self, name, *words):
        self.output = tempfile.TemporaryFile("a+", errors="replace")
        self.process = subprocess.Popen([script(name), *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                        stderr=self.output, text=True)
        self.events, self.reader = [], threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        for line in self.process.stdout:
            if line.startswith("{"):
                self.events.append(json.loads(line))

    def said(self):
        self.output.seek(0)
        return self.output.read()

    def named(self, name):
        return [event for event in self.events if event["name"] == name]

    def records(self, name):
        """The offsets and values in the events of this name, by partition and in the order of the events."""
        events = self.named(name)
        return [[(event["offset"], int(event["value"])) for event in events if event["partition"] == partition]
                for partition in PARTITIONS]

    def check_alive(self):
        """Raises no AssertionError, so that a wait for this client ends at once."""
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.process.args[0]} has ended with {self.process.returncode}")

    def stop(self):
        self.check_alive()
        self.process.terminate()
        self.process.wait(PATIENCE_S)
        self.reader.join(PATIENCE_S)
        equal(len(self.named("shutdown_complete")), 1, "clean ends of the client")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        say(f"{' '.join(self.process.args)}\n{self.said()}")
        self.output.close()


def same_records(found, wanted, what):
    """As `equal`, but shows only the first difference."""
    for one, other in zip(found, wanted):
        equal(one, other, what)
    equal(len(found), len(wanted), f"the length of {what}")

"""Three nodes under fire, and Apache Kafka's verifiable clients beside them. Their logs go to the standard error."""
import json
import re
from contextlib import contextmanager

from harness import SCRATCH, equal, eventually, say, topic
from java_tools import script
from processes import AUTO_JOIN, VOTERS, Cluster, Program, listeners, node_address
from processes.cluster import PATIENCE_S

PARTITIONS = range(3)


def own_listener(node):
    """The address of a listener that only this node has.

    Apache's admin client sends most requests to any broker that it knows. At this address it learns of one broker.
    """
    return node_address(node, "own")


def own_settings(node):
    return {"listeners": f"{listeners(node)},ONLY{node}://{own_listener(node)}", "process.roles": "broker,controller",
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,ONLY{node}:PLAINTEXT"}


@contextmanager
def three_nodes():
    """Gives a healthy cluster. No node may log an error while it runs."""
    with Cluster(AUTO_JOIN, own=own_settings) as cluster:
        cluster.start(*VOTERS)
        eventually(lambda: equal(cluster.roles(), ["leader", "voter", "voter"]), PATIENCE_S)
        # The leader records the directory id of each voter soon after the first election.
        eventually(lambda: equal([one["id"] for one in cluster.quorum()["members"] if not one["directory_id"]],
                                 [], "voters without a directory id"))
        yield cluster
        equal(re.findall(r".*(?:\bERROR\b|panicked).*", cluster.logs())[:3], [], "errors of the nodes")


class Client(Program):
    """One of Apache's verifiable clients. It prints each event as a line of JSON."""

    patience_s = stop_s = PATIENCE_S

    def __init__(self, name, *words):
        self.events = []
        super().__init__(name, [script(name), *words], SCRATCH, SCRATCH / topic(name), self.note)

    def note(self, line):
        if line.startswith("{"):
            self.events.append(json.loads(line))

    def named(self, name):
        return [event for event in self.events if event["name"] == name]

    def records(self, name):
        """The offsets and values in the events of this name, by partition and in the order of the events."""
        events = self.named(name)
        return [[(event["offset"], int(event["value"])) for event in events if event["partition"] == partition]
                for partition in PARTITIONS]

    def end(self):
        self.must_live()
        self.stop()
        self.reader.join(PATIENCE_S)
        equal(len(self.named("shutdown_complete")), 1, "clean ends of the client")

    def __exit__(self, *_):
        super().__exit__()
        say(f"{self.command}\n{self.said()}")

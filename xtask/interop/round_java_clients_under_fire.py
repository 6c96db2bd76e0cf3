"""Apache Kafka's producer and consumers work on three nodes through kills, a reassignment and a rolling restart.

Then Apache's tools change the quorum, the brokers and the features through a broker that is not the active controller.
The logs of the nodes and the clients go to the standard error.
"""
import json
import operator
import re
from collections import Counter

from brokers import kcat
from harness import SCRATCH, case, contains, equal, eventually, main, same_records, say, topic
from java_tools import reassignment, tool
from processes import VOTERS, Broker, command_line, temporary_folder, write_properties
from processes.cluster import PATIENCE_S
from under_fire import Client, own_listener, three_nodes

PER_SECOND = 50
# The replicas of each partition. Each node leads one partition at first.
REPLICAS = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
# Each group has the name of its protocol.
GROUPS = ["classic", "consumer"]
# Apache Kafka gives a producer these errors when brokers end and replicas move. The producer then sends again.
RETRIED = {"NETWORK_EXCEPTION", "NOT_LEADER_OR_FOLLOWER", "NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
           "REQUEST_TIMED_OUT", "OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_ID"}
OWN_FEATURE = "headwater.version"


def properties(name, *settings):
    return write_properties(SCRATCH / f"{name}.properties", *settings)


def forward(cluster, node, name, *words, command=(), **named):
    """Runs a tool that reaches only this node. `command` stands before the address, and `words` after it."""
    found = tool(name, *command, "--bootstrap-server", own_listener(node), *words, **named)
    say(f"{name} through node {node}: {found}")
    assert cluster.controller() != node, f"node {node} has become the active controller"
    return found


class Traffic:
    """One producer and a consumer in each group, on a new topic."""

    def __init__(self, cluster):
        self.cluster, self.name = cluster, topic()
        common = ["--bootstrap-server", cluster.at, "--topic", self.name]
        tool("kafka-topics", *common, "--create", "--config", "min.insync.replicas=2",
             "--replica-assignment", ",".join(":".join(map(str, ids)) for ids in REPLICAS))
        self.wait_for_replicas(REPLICAS)
        # The tool sets retries to 0, which switches idempotence off. The file restores the defaults of the client.
        settings = properties("producer", {"enable.idempotence": "true", "retries": 2**31 - 1})
        # Without keys the producer would stay on one partition for a long time.
        self.producer = cluster.at_end.enter_context(Client(
            "kafka-verifiable-producer", *common, "--acks", "-1", "--throughput", str(PER_SECOND),
            "--repeating-keys", "30", "--command-config", settings))
        self.consumers = {group: cluster.at_end.enter_context(Client(
            "kafka-verifiable-consumer", *common, "--group-id", group, "--group-protocol", group,
            "--reset-policy", "earliest", "--verbose")) for group in GROUPS}
        self.wait_for_progress()

    def partitions(self):
        return self.cluster.partitions(self.name)

    def wait_for_replicas(self, replicas):
        """Waits until the partitions have these replicas, and all of them are in sync."""
        wanted = [(ids, sorted(ids)) for ids in replicas]
        eventually(lambda: equal([(one["replicas"], sorted(one["isr"])) for one in self.partitions()], wanted),
                   PATIENCE_S)

    def wait_for_consumers(self, counts):
        """Waits until each group has read so many records of each partition."""
        def check():
            for client in self.consumers.values():
                client.must_live()
            for group, client in self.consumers.items():
                found = [len(records) for records in client.records("record_data")]
                assert all(have >= want for have, want in zip(found, counts)), f"{group} has read {found} of {counts}"
        eventually(check, PATIENCE_S)

    def wait_for_progress(self):
        """Waits until each group has read new records of each partition."""
        self.producer.must_live()
        equal(self.producer.named("producer_send_error")[:3], [], "failed sends")
        # The margin is larger than the number of acknowledgements that can be on their way.
        self.wait_for_consumers([len(records) + 20 for records in self.producer.records("producer_send_success")])

    def kill_amid_writes(self, node):
        """Kills a node while a follower has batches that the producer must send again.

        At this low rate a kill would seldom meet a request. So the other follower is frozen, which holds the
        acknowledgements back.
        """
        led = [one["partition"] for one in self.partitions() if one["leader"] == node]
        frozen = min(set(self.cluster.others()) - {node})
        [follower] = [broker for other, broker in self.cluster.running.items() if other not in (node, frozen)]

        def sizes():
            return [sum(file.stat().st_size for file in follower.data.glob(f"{self.name}-{one}/*.log")) for one in led]

        self.cluster.running[frozen].freeze()
        before = sizes()
        eventually(lambda: equal(all(map(operator.gt, sizes(), before)), True, "the follower's logs grow"), PATIENCE_S)
        self.cluster.kill(node)
        self.cluster.running[frozen].thaw()

    def kill_and_restart(self, node):
        self.kill_amid_writes(node)
        left = sorted(self.cluster.running)
        eventually(lambda: equal([sorted(one["isr"]) for one in self.partitions()], [left] * len(REPLICAS)), PATIENCE_S)
        self.wait_for_progress()
        self.cluster.start(node)
        self.wait_for_progress()

    def reassign(self, replicas):
        say(f"reassignment to {replicas}")
        found = tool("kafka-reassign-partitions", "--bootstrap-server", self.cluster.at,
                     *reassignment(self.name, replicas), "--execute")
        contains(found, "Successfully started")
        self.wait_for_replicas(replicas)
        self.wait_for_progress()

    def log(self, partition):
        found = kcat(self.cluster.at, "-C", "-t", self.name, "-p", str(partition), "-e", "-q", "-o", "beginning",
                     "-f", "%o %s\\n")
        return [tuple(map(int, line.split())) for line in found.splitlines()]

    def committed(self, group):
        found = command_line("-b", self.cluster.at, "group", "describe", group)["groups"][0]["partitions"]
        return [one["committed"] for one in sorted(found, key=lambda one: one["partition"])]

    def stop_and_judge(self):
        """Gives the number of records."""
        self.producer.end()
        equal(self.producer.named("producer_send_error")[:3], [], "failed sends")
        retried = set(re.findall(r"attempts left\)\. Error: (\w+)", self.producer.said()))
        equal(retried - RETRIED, set(), "errors that the producer retried")
        assert "NETWORK_EXCEPTION" in retried, "no kill has met a request of the producer"
        acknowledged = self.producer.records("producer_send_success")
        counts, [summary] = [len(records) for records in acknowledged], self.producer.named("tool_data")
        equal(summary["acked"], summary["sent"], "acknowledged records")
        values = Counter(value for records in acknowledged for _, value in records)
        same_records(sorted(values.items()), [(value, 1) for value in range(summary["sent"])], "acknowledged values")
        for partition, records in enumerate(acknowledged):
            same_records(records, list(enumerate(sorted(value for _, value in records))), f"order in {partition}")
            same_records(self.log(partition), records, f"the log of partition {partition}")
        self.wait_for_consumers(counts)
        for group, client in self.consumers.items():
            eventually(lambda: equal(self.committed(group), counts, f"offsets of {group}"), PATIENCE_S)
            client.end()
            equal([one for one in client.named("offsets_committed") if not one["success"]][:3], [], "failed commits")
            for partition, records in enumerate(client.records("record_data")):
                same_records(records, acknowledged[partition], f"partition {partition} as {group} read it")
        return summary["sent"]


@case
def clients_survive_kills_moves_and_restarts():
    with three_nodes() as cluster:
        traffic = Traffic(cluster)
        traffic.kill_and_restart(min({one["leader"] for one in traffic.partitions()} & set(cluster.others())))
        traffic.kill_and_restart(cluster.controller())

        # Three nodes leave no place to move to. So each partition loses its leader's replica, and then gets it back.
        leaders = [one["leader"] for one in traffic.partitions()]
        traffic.reassign([[node for node in ids if node != leader] for ids, leader in zip(REPLICAS, leaders)])
        traffic.reassign(REPLICAS)

        for node in VOTERS:
            cluster.wait_for_health("--before-stop", str(node))
            cluster.stop(node)
            traffic.wait_for_progress()
            cluster.start(node)
        traffic.wait_for_progress()
        print(f"{traffic.stop_and_judge()} records were acknowledged, and each group read them", flush=True)


def voters(status):
    """The ids of the voters in the output of `kafka-metadata-quorum describe --status`."""
    return sorted(one["id"] for one in json.loads(re.search(r"CurrentVoters:\s*(.*)", status).group(1)))


@case
def a_controller_is_removed_and_added():
    with three_nodes() as cluster:
        through, node = cluster.others()

        def metadata_quorum(*words):
            return forward(cluster, through, "kafka-metadata-quorum", *words)

        def described():
            [found] = [one for one in cluster.quorum()["members"] if one["id"] == node]
            return found

        found = metadata_quorum("remove-controller", "--controller-id", str(node),
                                "--controller-directory-id", described()["directory_id"], "--unregister")
        contains(found, f"KRaft controller {node} ", f"Unregistered KRaft controller {node}")
        equal(described()["role"], "observer")
        equal(voters(metadata_quorum("describe", "--status")), sorted(set(VOTERS) - {node}))

        found = metadata_quorum("--command-config", properties("controller", *cluster.settings(node)), "add-controller")
        contains(found, f"Added controller {node} ")
        equal(voters(metadata_quorum("describe", "--status")), sorted(VOTERS))
        # The two nodes that are left elect a leader only if the added one votes.
        cluster.kill(cluster.controller())
        eventually(lambda: equal(cluster.controller() in cluster.running, True, "a new leader"), PATIENCE_S)


@case
def a_stopped_broker_is_unregistered():
    with three_nodes() as cluster:
        through, node = cluster.others()
        cluster.stop(node)
        eventually(lambda: equal(cluster.brokers().get(node), "fenced"), PATIENCE_S)

        def unregister(**named):
            return forward(cluster, through, "kafka-cluster", "--id", str(node), command=["unregister"], **named)

        contains(unregister(), f"Broker {node} is no longer registered")
        for broker in cluster.running.values():
            eventually(lambda: equal(cluster.brokers(broker.at), dict.fromkeys(cluster.running, "active")), PATIENCE_S)
        contains(unregister(fails=True), f"Broker ID {node} is not currently registered")
        # The node registers again when it starts.
        cluster.start(node)


def levels(described):
    """The finalised levels in the output of `kafka-features describe`."""
    return dict(re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", described))


@case
def the_active_controller_judges_an_upgrade():
    """A new cluster starts at the newest level, so no higher level is left here."""
    with three_nodes() as cluster:
        through = cluster.others()[0]

        def features(*words, **named):
            return forward(cluster, through, "kafka-features", *words, **named)

        before = levels(features("describe"))
        own = before[OWN_FEATURE]
        equal((own, before["kraft.version"]), ("8", "1"))
        contains(features("upgrade", "--feature", f"{OWN_FEATURE}={own}", "--feature", "group.version=1"),
                 f"{OWN_FEATURE} was upgraded to {own}", "group.version was upgraded to 1")
        contains(features("upgrade", "--feature", f"{OWN_FEATURE}=99", fails=True),
                 f"Local controller {cluster.controller()} only supports versions 1-8")
        equal(levels(features("describe")), before)


@case
def an_upgrade_raises_the_level_of_a_single_node():
    """The setting keeps a new node at the first level."""
    with temporary_folder() as folder, Broker(folder, "version.raise.delay.ms=-1").serving() as broker:
        def features(*words):
            return tool("kafka-features", "--bootstrap-server", broker.at, *words)

        equal(levels(features("describe"))[OWN_FEATURE], "1")
        contains(features("upgrade", "--feature", f"{OWN_FEATURE}=2"), f"{OWN_FEATURE} was upgraded to 2")
        equal(levels(features("describe"))[OWN_FEATURE], "2")


if __name__ == "__main__":
    main()

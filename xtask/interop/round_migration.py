"""A secured Apache Kafka of three nodes moves to three of ours, in both ways of docs/migrating/from-kafka.md.

Java's clients describe each cluster: records, offsets, configs, ACLs, quotas, and what each user may do. Kafka's description is
the judge. Both cases share one Kafka, which the second one stops.
"""
import functools
import json
import os
import re
import signal
import subprocess
from pathlib import Path
from typing import Any

from harness import AT_END, SCRATCH, case, contains, equal, eventually, main, run, say
from maven import java
from processes import AUTO_JOIN, CLI, VOTERS, Broker, Cluster, Kafka, write_properties

ADMIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret" user_admin="admin-secret";'
AUTHORIZER = "authorizer.class.name"
# Both kinds of nodes have these settings.
SHARED = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "inter.broker.listener.name": "PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.plaintext.plain.sasl.jaas.config": ADMIN,
    "listener.name.plaintext.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": ADMIN,
    AUTHORIZER: "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
    # Kafka's metadata is then in a snapshot and in the log after it.
    "metadata.log.max.record.bytes.between.snapshots": 4096,
}
UNKNOWN_CONFIG = "vendor.plugin.rule"
LATE = "late-0 late-1 late-2"
READERS = {"alice orders", "alice prices", "alice salaries", "bob orders", "bob prices"}


def login(user: str, mechanism: str) -> str:
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": f"{user}-secret"}
    return write_properties(SCRATCH / f"{user}.properties", settings)


def headwater(at: str, *words: str, fails: bool = False) -> str:
    printed: str = run([CLI, "-b", at, "--command-config", login("admin", "PLAIN"), *words], fails=fails, timeout=300)
    say(f"headwater {' '.join(words)}\n{printed}")
    return printed


@functools.cache
def virtual_machine() -> subprocess.Popen[str]:
    """It ends with its standard input."""
    words = [*java(SCRATCH, "migration"), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "Tenants"]
    return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)


def tenants(command: str, at: str) -> list[str]:
    say(f"the tenants {command}")
    process, lines = virtual_machine(), list[str]()
    assert process.stdout
    print(command, at, file=process.stdin)
    while (line := process.stdout.readline().rstrip("\n")) != "ok":
        assert line not in ("failed", ""), f"{command}: {lines[-1:]}"
        lines.append(line)
    return lines


@functools.cache
def source() -> Kafka:
    virtual_machine()
    words = [f"{name}={value}" for name, value in SHARED.items()]
    kafka = AT_END.enter_context(Kafka(SCRATCH / "kafka", "--nodes", "3", *words))
    tenants("fill", kafka.at)
    return kafka


def assert_same(at: str, wanted: list[str]) -> None:
    found = tenants("describe", at)
    equal((sorted(set(wanted) - set(found)), sorted(set(found) - set(wanted))), ([], []), "the lines that only Kafka has, and only we")
    equal({line.removeprefix("reads ") for line in found if line.startswith("reads ")}, READERS, "the users that can read")


def resume(at: str) -> dict[str, str]:
    """What a new member of each kind of group gets."""
    return dict(line.split(" ", 1) for line in tenants("resume", at))


def wait_for_three(cluster: Cluster) -> None:
    eventually(lambda: equal(len(json.loads(headwater(cluster.at, "cluster", "describe", "-o", "json"))["brokers"]), 3))
    eventually(lambda: headwater(cluster.at, "cluster", "health", "--brokers-only"))


@case
def a_mirror_takes_a_secured_cluster() -> None:
    kafka = source()
    with Cluster(SHARED) as cluster:
        cluster.launch(*VOTERS)
        wait_for_three(cluster)
        at = cluster.at
        create = ["mirror", "create", "old", "--source", kafka.at, "--source-config", login("mirror", "SCRAM-SHA-256"),
                  "--config", "mirror.cutover.quiet.ms=500", "--config", "mirror.sync.interval.ms=500"]
        contains(headwater(at, *create, "--dry-run"), UNKNOWN_CONFIG, "missing-user (alice)")
        tenants("users", at)
        tenants("begin", kafka.at)
        headwater(at, *create)
        eventually(lambda: contains(headwater(at, "mirror", "describe", "old"), "open-transaction"), pause_s=1)
        contains(headwater(at, "mirror", "stop", "old", "--execute", "--wait", "2s", fails=True), "open-transaction")
        headwater(at, "mirror", "resume", "old")
        tenants("commit", kafka.at)
        # Kafka's start offset stays before the last batch of finished jobs, and no request reveals which jobs those are.
        verified = headwater(at, "mirror", "verify", "old", "--deep", fails=True)
        (repeated,) = re.findall(r"Share group 'workers' .* gets them again .*\[id (\w+)]", verified)
        headwater(at, "mirror", "accept", "old", repeated)
        headwater(at, "mirror", "verify", "old", "--deep")
        headwater(at, "mirror", "stop", "old", "--execute")

        assert_same(at, tenants("describe", kafka.at))
        orders, jobs = f"{LATE} open-0 open-1 open-2", f"early-0 early-1 early-2 {LATE}"
        equal(resume(at), {"classic": orders, "consumer": orders, "share": jobs, "streams": "[4, 5, 6]"})


def has_ended(pid: int) -> None:
    assert not Path(f"/proc/{pid}").exists(), "the node still runs"


@case
def an_offline_migration_takes_a_secured_cluster() -> None:
    kafka = source()
    kafka_file = kafka.folder / "node-1.properties"
    own = ("advertised.", "controller.quorum.", "log.dirs", "listeners", "node.id")
    reused = [line for line in kafka_file.read_text().splitlines() if not line.startswith(own)]
    with Cluster(*reused, AUTO_JOIN) as cluster:
        def migrate(*words: str, nodes: tuple[int, ...] = VOTERS, changed: str = "metrics.listener=", fails: bool = True) -> Any:
            file = write_properties(SCRATCH / "node.properties", *cluster.settings(1), changed)
            command = [CLI, "log", "migrate", *(kafka.folder / f"data-{node}" for node in nodes), "--kafka-config", kafka_file, "--node-config", file]
            done = subprocess.run([*command, *words, "-o", "json"], capture_output=True, text=True, timeout=300, check=False)
            say(f"log migrate {words}: {done.stdout[:2000]} {done.stderr}")
            equal(done.returncode, int(fails), done.stderr)
            return json.loads(done.stdout) if done.stdout else done.stderr

        def items(report: Any) -> set[str | None]:
            return {problem["item"] for problem in report["problems"] if not problem["accepted"]}

        equal(items(migrate("--check")), {UNKNOWN_CONFIG})
        equal(items(migrate("--check", changed=f"{AUTHORIZER}=")), {UNKNOWN_CONFIG, AUTHORIZER})
        equal(items(migrate("--check", changed="allow.everyone.if.no.acl.found=true")), {UNKNOWN_CONFIG, "allow.everyone.if.no.acl.found"})
        contains(migrate("--check", changed=f"log.dirs={kafka.folder / 'data-1'}"), "Kafka's own directory")
        without = ["--without", UNKNOWN_CONFIG]
        contains(migrate(*without, "--execute"), "has not been prepared")
        with Broker(cluster.home(1)).serving() as alone:
            equal(alone.stop(), 0)
        contains(migrate(*without, "--execute"), "in use")

        # The replicas of node 3 lack the open transaction.
        os.kill(kafka.pids()[2], signal.SIGTERM)
        eventually(lambda: has_ended(kafka.pids()[2]))
        tenants("begin", kafka.at)
        wanted = tenants("describe", kafka.at)
        tenants("leave", kafka.at)
        kafka.kill()
        equal(items(migrate("--execute")), {UNKNOWN_CONFIG})
        equal(items(migrate(*without, "--execute", nodes=(1, 3))), {"broker-2"})
        equal(list((cluster.home(1) / "data").glob("orders-*")), [], "the partitions after a refusal")
        equal(migrate(*without, "--execute", fails=False)["executed"], True)
        contains(migrate(*without, "--execute"), "if the migration has ended, start the node")

        cluster.launch(1)
        cluster.launch(2, 3)
        wait_for_three(cluster)
        at = cluster.at
        eventually(lambda: headwater(at, "partition", "reassign", "--replication-factor", "3", "--execute"))
        headwater(at, "partition", "reassign", "--balance", "--execute")
        headwater(at, "partition", "elect", "--execute")
        headwater(at, "cluster", "health", "--brokers-only", "--wait")
        assert_same(at, wanted)
        # A new producer with the same id aborts the open transaction.
        tenants("replace", at)
        committed = [line.split()[-1] for line in wanted if line.startswith("read_committed orders") and "early" not in line]
        orders = " ".join(sorted([*committed, "replaced-0"]))
        equal(resume(at), {"classic": orders, "consumer": orders, "share": LATE, "streams": "[4, 5, 6]"})


if __name__ == "__main__":
    main()

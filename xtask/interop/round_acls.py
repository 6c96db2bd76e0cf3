"""ACLs as an operator manages them, with `kafka-acls` and `headwater acl`, and franz-go's tests of SCRAM."""
import os
import signal
from pathlib import Path

from brokers import kcat
from closed import PASSWORD, SECURE, acl, closed_broker
from harness import case, contains, equal, main, run
from java_tools import tool
from processes import KAFKA, Broker, address_of, command_line, temporary_folder


def write_as_alice(folder: Path, fails: bool = False) -> str:
    settings = ["security.protocol=SASL_SSL", f"ssl.ca.location={folder}/certificate.pem", "sasl.mechanism=SCRAM-SHA-512",
                "sasl.username=alice", f"sasl.password={PASSWORD}"]
    return kcat(SECURE, *[word for one in settings for word in ("-X", one)], "-P", "-t", "orders", text_in="one\n", fails=fails)


@case
def kafka_acls_grants_and_revokes_across_a_kill() -> None:
    def kafka_acls(line: str) -> str:
        return tool("kafka-acls", "--bootstrap-server", broker.at, *line.split())

    with temporary_folder() as folder:
        with closed_broker(folder) as broker:
            command_line("-b", broker.at, "topic", "create", "orders")
            contains(write_as_alice(folder, fails=True), "Topic authorization failed")
            kafka_acls("--add --allow-principal User:alice --producer --topic ord --resource-pattern-type prefixed")
            broker.stop(signal.SIGKILL)
        with closed_broker(folder) as broker:
            write_as_alice(folder)
            acl(broker, "add User:* write topic orders --deny --host 127.0.0.1")
            contains(write_as_alice(folder, fails=True), "Topic authorization failed")
            contains(kafka_acls("--list --topic orders --resource-pattern-type match"), "name=ord, patternType=PREFIXED",
                     "(principal=User:*, host=127.0.0.1, operation=WRITE, permissionType=DENY)")
            kafka_acls("--remove --force --topic orders")
            write_as_alice(folder)
            equal(broker.stop(), 0)
            contains(broker.said(), 'access denied principal="User:alice" address=127.0.0.1 operation=WRITE resource_type=TOPIC '
                     'name="orders" reason="an ACL says DENY User:* from 127.0.0.1 to WRITE TOPIC:LITERAL:orders"')


@case
def subnets_of_kafka_acls_apply_to_ipv4_and_ipv6() -> None:
    def kafka_acls(line: str, fails: bool = False) -> str:
        return tool("kafka-acls", "--bootstrap-server", broker.at, "--topic", "orders", "--operation", "Write", *line.split(), fails=fails)

    def check_writers(*families: str) -> None:
        for family, at in [("v4", broker.at), ("v6", six)]:
            said = kcat(at, "-X", f"broker.address.family={family}", "-P", "-t", "orders", text_in="one\n", fails=family not in families)
            equal("Topic authorization failed" in said, family not in families)

    six = f"[::1]:{SECURE.rpartition(':')[2]}"
    settings = [f"listeners=PLAINTEXT://{address_of('broker')},SIX://{six}", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SIX:PLAINTEXT",
                "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
    with temporary_folder() as folder, Broker(folder, *settings).serving() as broker:
        command_line("-b", broker.at, "topic", "create", "orders")
        kafka_acls("--add --allow-principal User:* --allow-host ::/64")
        check_writers("v6")
        kafka_acls("--add --allow-principal User:* --allow-host 127.0.0.0/8 --deny-principal User:ANONYMOUS --deny-host ::/127")
        check_writers("v4")
        contains(kafka_acls("--add --deny-principal User:* --deny-host 10.0.0.0/33", fails=True), "Invalid CIDR notation '10.0.0.0/33'")
        acl(broker, "remove User:ANONYMOUS write topic orders --deny --host ::/127")
        check_writers("v4", "v6")


@case
def the_command_line_adds_explains_and_removes() -> None:
    def listed(*words: str) -> list[str]:
        return [f"{row['operation']} {row['name']}" for row in command_line("-b", broker.at, "acl", "list", *words)["acls"]]

    with temporary_folder() as folder, closed_broker(folder) as broker:
        equal(acl(broker, "explain User:alice write topic orders", fails=True), "no: the resource has no ACL\n")
        equal(acl(broker, "explain User:ANONYMOUS alter cluster"), "yes: super.users names the principal\n")
        acl(broker, "add User:alice read,write topic ord --prefix")
        acl(broker, "add User:* all topic orders --deny --host 10.0.0.1")
        acl(broker, "add User:bob describe-configs cluster")
        contains(acl(broker, "explain User:alice write topic orders"),
                 "yes: an ACL says ALLOW User:alice from * to WRITE TOPIC:PREFIXED:ord\n", "But no from 10.0.0.1")
        contains(acl(broker, "explain User:alice write topic orders --host 10.0.0.1", fails=True), "no: an ACL says DENY")
        equal(listed("topic", "ordinals"), ["read ord", "write ord"])
        equal(listed("--principal", "User:bob"), ["all orders", "describe-configs kafka-cluster"])
        for line, complaint in [("add alice read topic t", "as in User:alice"), ("add user:a read topic t", "write User:a"),
                                ("add User:a write group g", "no operation write"), ("add User:a read topic ord*", "--prefix"),
                                ("add User:a read topic", "is missing"), ("remove User:alice", "--all"),
                                ("remove User:alice read topic ord", "no ACL says")]:
            contains(acl(broker, line, fails=True), complaint)
        acl(broker, "remove User:alice read topic ord --prefix")
        acl(broker, "remove User:bob --all")
        equal(listed(), ["write ord", "all orders"])


@case
def franz_go_logs_in_with_scram() -> None:
    with temporary_folder() as folder, closed_broker(folder, "SASL_PLAINTEXT") as broker:
        acl(broker, "add User:alice read,write topic *")
        os.environ.update(KGO_TEST_SCRAM=f"alice:{PASSWORD}:512", KGO_TEST_SCRAM_SEEDS=SECURE)
        suite = [KAFKA.with_name("kgo-suite"), "run", "--bootstrap", broker.at, "--set", "auth", "--log", folder]
        contains(run(suite, timeout=400), "2 passed, 0 failed, 0 skipped")


if __name__ == "__main__":
    main()

"""Our own command line, `headwater` (HEADWATER_CLI names the binary), which works with any Kafka."""
import json
import os
import signal
import subprocess
from pathlib import Path

from harness import bootstrap, case, contains, equal, eventually, main, run, topic

CLI = os.environ["HEADWATER_CLI"]


def plain(*words, **named):
    return run([CLI, *words], **named)


def at(*words, **named):
    return plain(*words, "--bootstrap-server", bootstrap(), **named)


def document(*words, **named):
    """What the command says as JSON: errors beside it are on another stream."""
    done = subprocess.run([CLI, *words, "-o", "json", "--bootstrap-server", bootstrap()],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
    wanted = named.get("status", 0)
    if done.returncode != wanted:
        raise AssertionError(f"exit status {done.returncode}, wanted {wanted}: {done.stderr} {done.stdout}")
    return json.loads(done.stdout)


def described(name):
    return document("topic", "describe", name)["topics"][0]


@case
def topics():
    name = topic()
    made = document("topic", "create", name, "--partitions", "3", "--config", "retention.ms=123456")["topics"][0]
    equal((made["name"], made["created"], made["partitions"], made["error"]), (name, True, 3, None))
    eventually(lambda: equal(len(described(name)["partitions"]), 3))
    equal(described(name)["configs"]["retention.ms"], "123456")
    eventually(lambda: equal(name in [one["name"] for one in document("topic", "list")["topics"]], True))
    again = document("topic", "create", name, status=1)["topics"][0]
    equal(again["error"]["code"], "TOPIC_ALREADY_EXISTS")
    document("topic", "create", name, "--if-not-exists")
    document("topic", "alter", name, "--partitions", "5")
    eventually(lambda: equal(len(described(name)["partitions"]), 5))
    document("topic", "delete", name)
    eventually(lambda: equal(name in [one["name"] for one in document("topic", "list")["topics"]], False))
    equal(document("topic", "delete", name, status=1)["topics"][0]["error"]["code"], "UNKNOWN_TOPIC_OR_PARTITION")
    document("topic", "delete", name, "--if-exists")


@case
def nothing_is_created_when_only_validated():
    name = topic()
    document("topic", "create", name, "--validate-only")
    equal(name in [one["name"] for one in document("topic", "list")["topics"]], False)
    document("topic", "create", "no spaces allowed", status=1)


@case
def configs_of_a_topic():
    name = topic()
    document("topic", "create", name)
    document("config", "alter", "--topic", name, "--set", "retention.ms=3600000", "--append", "cleanup.policy=compact")

    def value(key):
        found = document("config", "describe", "--topic", name, key)["resources"][0]["configs"]
        return next(one for one in found if one["name"] == key)
    eventually(lambda: equal((value("retention.ms")["value"], value("retention.ms")["source"]), ("3600000", "topic")))
    equal(sorted(value("cleanup.policy")["value"].split(",")), ["compact", "delete"])
    document("config", "alter", "--topic", name, "--delete", "retention.ms")
    eventually(lambda: equal((value("retention.ms")["value"], value("retention.ms")["source"]), ("604800000", "default")))
    bad = document("config", "alter", "--topic", name, "--set", "retention.ms=soon", status=1)["resources"][0]
    equal((bad["altered"], bad["error"]["code"]), (False, "INVALID_CONFIG"))


@case
def configs_of_brokers():
    node = document("cluster", "describe")["brokers"][0]["id"]
    every = document("config", "describe", "--broker", str(node), "--all", "--synonyms")["resources"][0]
    names = {one["name"] for one in every["configs"]}
    assert {"listeners", "num.partitions", "log.retention.ms", "message.max.bytes"} <= names, names
    document("config", "alter", "--cluster", "--set", "log.retention.ms=8640000")

    def cluster():
        found = document("config", "describe", "--cluster")["resources"][0]["configs"]
        return {one["name"]: one["value"] for one in found}
    eventually(lambda: equal(cluster().get("log.retention.ms"), "8640000"))
    document("config", "alter", "--cluster", "--delete", "log.retention.ms")
    eventually(lambda: equal("log.retention.ms" in cluster(), False))


def write(name, count):
    run(["kcat", "-b", bootstrap(), "-X", "broker.address.family=v4", "-P", "-t", name, "-p", "0"],
        text_in="".join(f"{number}\n" for number in range(count)))


def consumed(name, group, count):
    """Has a member of a group read so many records, commit and leave."""
    found = run(["kcat", "-b", bootstrap(), "-X", "broker.address.family=v4", "-X", "auto.offset.reset=earliest",
                 "-q", "-c", str(count), "-G", group, name])
    equal(len(found.split()), count)


def partition(group, name):
    """What is said of the topic's only partition."""
    found = document("group", "describe", group)["groups"][0]["partitions"]
    return next(one for one in found if one["topic"] == name)


@case
def groups_and_their_lag():
    name, group = topic(), topic("group")
    document("topic", "create", name, "--partitions", "1")
    write(name, 10)
    consumed(name, group, 4)
    found = next(one for one in document("group", "list")["groups"] if one["group"] == group)
    equal((found["type"], found["state"], found["protocol_type"]), ("classic", "Empty", "consumer"))
    equal([one["group"] for one in document("group", "list", "--type", "consumer")["groups"] if one["group"] == group], [])
    one = partition(group, name)
    equal((one["committed"], one["end"], one["lag"], one["member"]), (4, 10, 6, None))
    equal(document("group", "members", group)["groups"][0]["members"], [])
    equal(document("group", "describe", topic(), status=1)["groups"][0]["error"]["code"], "GROUP_ID_NOT_FOUND")
    document("group", "delete", group)
    equal(document("group", "delete", group, status=1)["groups"][0]["error"]["code"], "GROUP_ID_NOT_FOUND")


@case
def offsets_are_reset_and_deleted():
    name, group = topic(), topic("group")
    document("topic", "create", name, "--partitions", "1")
    write(name, 10)

    def reset(*words, **named):
        done = document("group", "reset-offsets", group, *words, **named)
        return done["executed"], [one["new"] for one in done["partitions"]]
    equal(reset("--topic", name, "--to-latest"), (False, [10]))
    equal(document("group", "describe", group, status=1)["groups"][0]["partitions"], [], "a plan changes nothing")
    equal(reset("--topic", f"{name}:0", "--to-offset", "7", "--execute"), (True, [7]))
    equal(partition(group, name)["lag"], 3)
    equal(reset("--all-topics", "--shift-by", "-2", "--execute"), (True, [5]))
    equal(reset("--all-topics", "--by-duration", "1h"), (False, [0]))
    equal(reset("--all-topics", "--to-datetime", "2001-01-01"), (False, [0]))
    equal(reset("--all-topics", "--to-current"), (False, [5]))
    equal(reset("--topic", f"{name}:1", "--to-latest", "--execute", status=1), (False, []))
    plan = Path(run(["mktemp"]).strip())
    equal(reset("--topic", name, "--to-earliest", "--to-file", str(plan)), (False, [0]))
    equal(plan.read_text(), f"{name},0,0\n")
    equal(reset("--from-file", str(plan), "--execute"), (True, [0]))
    plan.unlink()
    consumed(name, group, 3)
    equal(partition(group, name)["committed"], 3)
    document("group", "delete-offsets", group, "--topic", name)
    document("group", "delete-offsets", group, "--topic", name, status=1)


@case
def a_group_with_members_is_shown_and_left_alone():
    name, group = topic(), topic("group")
    document("topic", "create", name, "--partitions", "2")
    member = subprocess.Popen(["kcat", "-b", bootstrap(), "-X", "broker.address.family=v4", "-X", "client.id=reader",
                               "-G", group, name], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        def members():
            found = document("group", "members", group)["groups"][0]
            equal([one["assignment"] for one in found["members"]], [{name: [0, 1]}])
            return found["members"][0]
        # A new group waits for more members first.
        eventually(lambda: equal(group in [one["group"] for one in document("group", "list")["groups"]], True), 20)
        found = eventually(members, 20)
        equal((found["client_id"], found["topics"]), ("reader", [name]))
        equal(len(document("group", "describe", group)["groups"][0]["partitions"]), 2)
        contains(at("group", "reset-offsets", group, "--topic", name, "--to-latest", "--execute", fails=True),
                 "has members", "nothing was changed")
        equal(document("group", "delete", group, status=1)["groups"][0]["error"]["code"], "NON_EMPTY_GROUP")
    finally:
        member.kill()
        member.wait()


def printed(*words, **named):
    """Lines on standard output."""
    return at(*words, **named).splitlines()


@case
def records_are_written_and_read():
    name = topic()
    document("topic", "create", name, "--partitions", "2")
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        at("produce", name, "--key-separator", ":", "--compression", codec, "-H", "codec=" + codec,
           text_in="".join(f"{codec}-{number}:{number}\n" for number in range(20)))
    values = printed("consume", name, "--until-end")
    equal(sorted(values, key=int), sorted([str(number) for number in range(20)] * 5, key=int))
    one = json.loads(printed("consume", name, "-p", "0", "-n", "1", "-o", "json")[0])
    equal((one["topic"], one["partition"], one["offset"], one["headers"]), (name, 0, 0, [["codec", "none"]]))
    equal(one["key"], f"none-{one['value']}")
    ends = [one["offsets"]["latest"] for one in
            document("topic", "describe", name, "--offsets")["topics"][0]["partitions"]]
    equal(len(printed("consume", name, "--from", "-3", "-e")), sum(min(end, 3) for end in ends))


@case
def a_group_goes_on_where_it_was():
    name, group = topic(), topic("group")
    document("topic", "create", name, "--partitions", "1")
    at("produce", name, text_in="".join(f"{number}\n" for number in range(10)))
    equal(printed("consume", name, "--group", group, "-n", "4"), ["0", "1", "2", "3"])
    equal(printed("consume", name, "--group", group, "-n", "6"), ["4", "5", "6", "7", "8", "9"])
    equal(partition(group, name)["lag"], 0)


@case
def a_group_is_drained_and_its_members_leave_when_asked_to():
    name, group = topic(), topic("group")
    document("topic", "create", name, "--partitions", "1")
    at("produce", name, text_in="".join(f"{number}\n" for number in range(10)))
    equal(printed("consume", name, "--group", group, "--until-end"), [str(number) for number in range(10)])
    # Under nohup the member would inherit that SIGHUP is ignored. exec resets a caught signal to its default.
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)
    for asked in [signal.SIGTERM, signal.SIGHUP, signal.SIGINT]:
        at("produce", name, text_in="".join(f"{asked.name} {number}\n" for number in range(10)))
        member = subprocess.Popen([CLI, "consume", name, "--group", group, "-b", bootstrap()],
                                  stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        try:
            equal([member.stdout.readline() for _ in range(10)], [f"{asked.name} {number}\n" for number in range(10)])
            member.send_signal(asked)
            equal(member.wait(timeout=60), 0)
        finally:
            member.kill()
            member.wait()
            member.stdout.close()
        equal(document("group", "describe", group)["groups"][0]["members"], 0)
        equal(partition(group, name)["lag"], 0)


@case
def json_lines_are_taken_as_they_stand():
    name = topic()
    document("topic", "create", name, "--partitions", "1")
    value = '{"order":12345678901234567890123,"price":19.90,"b":1,"a":2,"b":3}'
    at("produce", name, "--json-lines", text_in=f'{{"value":{value},"headers":{{"h":"x"}}}}\n\n')
    equal(printed("consume", name, "--until-end", "--format", r"%s %h\n"), [value + " h=x"])


@case
def measurements_create_their_topic():
    equal(document("perf", "end-to-end", topic(), "-n", "20")["records"], 20)


@case
def measurements():
    name = topic()
    document("topic", "create", name, "--partitions", "1")
    written = document("perf", "produce", name, "-n", "20000", "--size", "100")
    equal((written["written"], written["failed"]), (20000, 0))
    equal(document("perf", "consume", name, "-n", "20000")["records"], 20000)
    equal(document("perf", "consume", name, "-n", "20000", "--group", topic("group"))["records"], 20000)
    equal(document("perf", "end-to-end", name, "-n", "200")["records"], 200)
    equal(document("perf", "end-to-end", name, "-n", "200", "--rate", "1000")["records"], 200)


@case
def the_cluster():
    found = document("cluster", "describe", "--log-dirs")
    equal(len(found["brokers"]), 1)
    assert found["cluster_id"] and found["features"], found
    equal(f"{found['brokers'][0]['host']}:{found['brokers'][0]['port']}", bootstrap())
    assert found["brokers"][0]["log_dirs"], found


@case
def dumps_what_the_broker_wrote():
    data, name = os.environ.get("HEADWATER_DATA"), topic()
    if not data:
        return
    document("topic", "create", name, "--partitions", "1")
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        run(["kcat", "-b", bootstrap(), "-X", "broker.address.family=v4", "-P", "-t", name, "-p", "0", "-z", codec],
            text_in=f"in {codec}\n")
    found = json.loads(plain("log", "dump", str(Path(data) / f"{name}-0"), "--records", "-o", "json"))
    records = [record["value"] for file in found["files"] if file["kind"] == "batches"
               for batch in file["entries"] for record in batch["records"]]
    equal(records, [f"in {codec}" for codec in ["none", "gzip", "snappy", "lz4", "zstd"]])
    equal([file["problem"] for file in found["files"]], [None] * len(found["files"]))


@case
def exit_codes():
    contains(plain("--version"), "headwater ")
    for words, status in [(["topic", "create"], 2), (["no-such"], 2),
                          (["topic", "list", "-b", "127.0.0.1:1", "--timeout", "3s"], 3)]:
        done = subprocess.run([CLI, *words], capture_output=True, text=True, timeout=60)
        equal(done.returncode, status, " ".join(words))
        assert done.stderr.strip(), words
    contains(at("topic", "describe", topic(), fails=True), "does not exist", "UNKNOWN_TOPIC_OR_PARTITION")


if __name__ == "__main__":
    main()

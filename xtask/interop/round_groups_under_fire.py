"""Groups of every foreign client while members are killed and frozen and the broker dies and comes back.

All groups read one topic that is written all the time. A member is killed, another one takes its place, and
while the group is busy with that a third one is frozen for a while, sometimes for longer than its session. The
broker is killed, and stopped cleanly. When all that is over, each group must have read everything, no member
may have gone back before what was committed when it got its partition, no partition may have had two owners in a
generation; then new records must come to each group exactly once, and what was committed must still be so after
another kill. FIRE_S says for how many seconds (40), FIRE_SEED draws other moments (1), FIRE_KINDS names the groups.
"""
import os
import random
import signal
import sys
import threading
import time
from pathlib import Path

from harness import AT_END, SCRATCH, case, contains, equal, eventually, main, say
from processes import Broker
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

sys.path.append(str(Path(__file__).parent / "members"))
from members import KINDS, Group, Member  # noqa: E402

SECONDS = float(os.environ.get("FIRE_S", "40"))
SEED = int(os.environ.get("FIRE_SEED", "1"))
TOPIC, PARTITIONS, PER_SECOND = "fire", 6, 150
SETTINGS = [
    f"num.partitions={PARTITIONS}", "group.initial.rebalance.delay.ms=500",
    "group.consumer.min.session.timeout.ms=1000", "group.consumer.session.timeout.ms=6000",
    "group.consumer.min.heartbeat.interval.ms=500", "group.consumer.heartbeat.interval.ms=1000",
]


class Writer:
    """Writes all the time; knows the ends of the partitions from what the broker has acknowledged."""

    def __init__(self, at):
        self.producer = Producer({"bootstrap.servers": at, "broker.address.family": "v4", "enable.idempotence": True,
                                  "reconnect.backoff.max.ms": 200, "log_level": 0})
        self.ends, self.on, self.number = {}, threading.Event(), 0
        self.on.set()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def run(self):
        while self.on.is_set():
            self.write(PER_SECOND // 10)
            self.producer.poll(0)
            time.sleep(0.1)

    def write(self, count):
        for _ in range(count):
            self.number += 1
            self.producer.produce(TOPIC, b"x", partition=self.number % PARTITIONS, on_delivery=self.acknowledged)

    def acknowledged(self, error, message):
        assert not error, error
        self.ends[message.partition()] = max(self.ends.get(message.partition(), 0), message.offset() + 1)

    def rest(self):
        """Writes no more; gives the ends."""
        self.on.clear()
        self.thread.join()
        return self.flushed()

    def flushed(self):
        equal(self.producer.flush(60), 0, "records left")
        return dict(self.ends)


class Fire:
    """The broker, the groups, and what is done to them."""

    def __init__(self):
        self.random = random.Random(SEED)
        self.broker = AT_END.enter_context(Broker(SCRATCH, *SETTINGS)).serving()
        self.at = self.broker.at
        self.writer = Writer(self.at)
        kinds = os.environ.get("FIRE_KINDS", " ".join(KINDS)).split()
        self.groups = {kind: Group(kind, self.at, TOPIC) for kind in kinds}
        self.frozen = []  # (until when, member)
        self.done = {"killed": 0, "frozen": 0, "broker killed": 0, "broker stopped": 0}

    def burn(self):
        admin = self.admin()
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(20)
        self.writer.thread.start()
        for group in self.groups.values():
            for _ in range(2 if "consumer" in group.kind else 3):  # Java takes long to start.
                group.join()
        for group in self.groups.values():
            eventually(lambda: equal(bool(group.read), True, f"{group.kind} reads"), 60)
        end = time.monotonic() + SECONDS
        deaths = [(end - SECONDS * 2 / 3, signal.SIGKILL), (end - SECONDS / 3, signal.SIGTERM)]
        while time.monotonic() < end:
            for group in self.random.sample(list(self.groups.values()), len(self.groups)):
                self.disturb(group)
                self.pause(self.random.uniform(0.2, 1))
                if deaths and time.monotonic() > deaths[0][0]:
                    self.restart(deaths.pop(0)[1])
        while self.frozen:
            self.pause(0.1)

    def disturb(self, group):
        """Kills one, has another one come, and freezes a third one meanwhile."""
        free = [one for one in group.members if all(one is not member for _, member in self.frozen)]
        self.random.shuffle(free)
        if len(free) < 2:
            return
        killed, stopped = free[:2]
        group.members.remove(killed)
        killed.kill()
        group.join()
        self.pause(self.random.uniform(0, 1))
        stopped.process.send_signal(signal.SIGSTOP)
        say(f"{group.kind}: {killed.number} killed, {stopped.number} frozen")
        self.frozen.append((time.monotonic() + self.random.choice([0.5, 3, 9]), stopped))
        self.done["killed"] += 1
        self.done["frozen"] += 1

    def pause(self, seconds):
        """Lets time pass, and members thaw in it."""
        end = time.monotonic() + seconds
        while True:
            now = time.monotonic()
            for until, member in self.frozen[:]:
                if now >= until:
                    member.process.send_signal(signal.SIGCONT)
                    self.frozen.remove((until, member))
            if now >= end:
                return
            time.sleep(0.02)

    def restart(self, number):
        status = self.broker.stop(number)
        say(f"broker: {number.name}")
        if number == signal.SIGTERM:
            equal(status, 0, "exit status")
        self.broker.start()
        self.broker.serving()
        self.done["broker killed" if number == signal.SIGKILL else "broker stopped"] += 1

    def end(self):
        self.writer.on.clear()
        for member in [member for group in self.groups.values() for member in group.members]:
            member.kill()

    def admin(self):
        """A new one each time: librdkafka 2.16's may wait for ever for a broker that came back."""
        return AdminClient({"bootstrap.servers": self.at, "broker.address.family": "v4", "log_level": 0})

    def committed(self, group):
        asked = ConsumerGroupTopicPartitions(group, [TopicPartition(TOPIC, one) for one in range(PARTITIONS)])
        admin = self.admin()

        def found():
            try:
                return admin.list_consumer_group_offsets([asked])[group].result(20).topic_partitions
            except KafkaException as error:
                # A coordinator that was just started reads its log first. librdkafka does not ask again.
                if error.args[0].code() != KafkaError.COORDINATOR_LOAD_IN_PROGRESS:
                    raise
                raise AssertionError(f"{group} is still loading") from error

        return {one.partition: one.offset for one in eventually(found)}


@case
def the_book_notices_what_must_not_happen():
    group = Group("confluent_kafka", _fire.at, TOPIC)
    one, other = Member(1), Member(2)
    for member, line in [(one, "gets 7 0"), (one, "read 0 0 1 2"), (one, "committed 0 3"), (other, "gets 8 0"),
                         (other, "read 0 3")]:
        group.told(member, line)
    equal((group.wrong, group.missing({0: 4}), group.missing({0: 6})), ([], 0, 2))
    group.told(other, "read 0 2 3")
    contains(str(group.wrong), "reads 2, and 3 was committed")
    group.told(other, "gets 7 0")
    contains(str(group.wrong), "belongs to members 1 and 2 in generation 7")


@case
def fire_is_survived():
    _fire.burn()
    _fire.ends = _fire.writer.rest()
    print(f"seed {SEED}, {sum(_fire.ends.values())} records, {_fire.done}", flush=True)
    assert "panicked" not in _fire.broker.said()


def judged(kind):
    """One group, now that all is quiet."""
    def judge():
        group, begins = _fire.groups[kind], _fire.ends
        eventually(lambda: equal(group.missing(begins), 0, "records that nobody read"), 60)
        equal(group.wrong[:3], [])
        ends = begins

        def each_once():
            # Members may just have come or gone once more; not for ever.
            nonlocal ends
            begins = ends
            _fire.writer.write(20 * PARTITIONS)
            ends = _fire.writer.flushed()
            eventually(lambda: equal(group.missing(ends), 0, "new records that nobody read"), 30)
            equal(dict(group.times_read(begins, ends)), {1: 20 * PARTITIONS}, "times that new records were read")
        eventually(each_once, 30)
        eventually(lambda: equal(_fire.committed(kind), ends), 20)
        _fire.ends = ends
        equal(group.wrong[:3], [])
    return judge


for name in os.environ.get("FIRE_KINDS", " ".join(KINDS)).split():
    case(judged(name), name)


@case
def offsets_are_kept():
    for member in [member for group in _fire.groups.values() for member in group.members]:
        member.kill()
    before = {kind: _fire.committed(kind) for kind in _fire.groups}
    _fire.restart(signal.SIGKILL)
    equal({kind: _fire.committed(kind) for kind in _fire.groups}, before)
    equal(_fire.broker.stop(), 0)


if __name__ == "__main__":
    _fire = Fire()
    AT_END.callback(_fire.end)
    main()

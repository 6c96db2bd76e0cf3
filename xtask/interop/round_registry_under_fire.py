"""Five clients make 1,000 registrations while three registries and their broker are killed. No id is given twice, and none is lost.

The registries take further settings from the environment, such as SCHEMA_REGISTRY_KAFKASTORE_FENCING=none.
"""
import json
import random
import signal
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from itertools import pairwise

from harness import case, equal, eventually, main, say
from processes import BROKER, Broker, Kafka, Registry, temporary_folder

CLIENTS, REGISTRATIONS = 5, 1_000
SESSION_MS = 2_000
BROKER_SETTINGS = [f"group.min.session.timeout.ms={SESSION_MS}", "group.initial.rebalance.delay.ms=0"]
REGISTRY_SETTINGS = [f"kafkagroup.session.timeout.ms={SESSION_MS}", "kafkagroup.heartbeat.interval.ms=200"]
# A client tries another registry after this time. Its first request may still take effect.
REQUEST_S = 3
BLOWS = ["kill leader", "freeze leader", "kill follower", "kill leader", "kill broker", "freeze leader", "stop leader", "kill leader",
         "freeze leader"]
SHARE = REGISTRATIONS // (len(BLOWS) + 1)

# A subject, the text of a schema, and its id.
Registration = tuple[str, str, int]


def registration(client: int, step: int) -> tuple[str, str]:
    """The subject and the schema. All clients have the same schema in half of the steps, and the same subject in half of the steps."""
    subject = f"shared-{step % 3}" if step % 2 else f"own-{client}-{step % 3}"
    field = f"of_all_{step}" if step % 4 < 2 else f"of_{client}_{step}"
    schema = {"type": "record", "name": "Shot", "fields": [{"name": field, "type": "int", "default": 0}]}
    return subject, json.dumps(schema, separators=(",", ":"))


class Clients:
    """They stay within an allowance, so that each blow meets registrations however fast the machine is."""

    def __init__(self, registries: list[Registry]) -> None:
        self.registries = registries
        self.acknowledged: list[Registration] = []
        self.failures: list[int] = []
        self.allowance = threading.Semaphore(0)
        self.ended = threading.Event()
        pool = ThreadPoolExecutor(CLIENTS)
        self.running: list[Future[None]] = [pool.submit(self.work, client) for client in range(CLIENTS)]

    def work(self, client: int) -> None:
        chance = random.Random(client)
        for step in range(REGISTRATIONS // CLIENTS):
            self.allowance.acquire()
            subject, schema = registration(client, step)
            while not self.ended.is_set():
                status, text = chance.choice(self.registries).send(f"/subjects/{subject}/versions", {"schema": schema}, REQUEST_S)
                if status == 200:
                    self.acknowledged.append((subject, schema, json.loads(text)["id"]))
                    break
                assert status == 0 or status >= 500, f"{subject}: {status} {text}"
                self.failures.append(status)
                time.sleep(0.05)

    def wait_for(self, count: int) -> None:
        def check() -> None:
            for client in self.running:
                if client.done() and (error := client.exception()):
                    raise RuntimeError(f"a client has failed: {error!r}")
            assert len(self.acknowledged) >= count, f"only {len(self.acknowledged)} of {count} registrations were acknowledged"

        eventually(check, pause_s=0.001)

    def end(self) -> None:
        self.ended.set()
        self.allowance.release(REGISTRATIONS)


def leader_of(registries: list[Registry]) -> Registry:
    def the_one() -> Registry:
        leaders = [registry for registry in registries if registry.leads()]
        equal(len(leaders), 1, "the number of leaders")
        return leaders[0]

    found: Registry = eventually(the_one)
    return found


def strike(blow: str, leader: Registry, registries: list[Registry], kafka: Broker | Kafka) -> None:
    """A leader comes back only when another registry leads."""
    others = [registry for registry in registries if registry is not leader]
    if blow == "kill broker":
        kafka.kill()
        kafka.start()
        if isinstance(kafka, Broker):
            kafka.serving()
    elif blow == "kill follower":
        others[0].kill()
        others[0].start()
    elif blow == "freeze leader":
        leader.freeze()
        leader_of(others)
    else:
        number = signal.SIGKILL if blow == "kill leader" else signal.SIGTERM
        equal(leader.stop(number), -number if blow == "kill leader" else 0, "the leader's exit status")
        leader_of(others)
        leader.start()


def check(registry: Registry, acknowledged: list[Registration]) -> list[tuple[str, int, int]]:
    """Gives each subject and version with its id."""
    listed = registry.call(f"/schemas?deleted=true&limit={REGISTRATIONS}")
    stored = [(entry["subject"], entry["schema"], entry["id"]) for entry in listed]
    pairs = {(schema, number) for _, schema, number in stored + acknowledged}
    for what, keys in [("ids with two schemas", [number for _, number in pairs]), ("schemas with two ids", [schema for schema, _ in pairs]),
                       ("schemas with two versions in a subject", stored)]:
        equal([key for key, count in Counter(keys).items() if count > 1], [], what)
    equal(set(acknowledged) - set(stored), set(), "lost registrations")
    equal(set(stored) - set(acknowledged), set(), "registrations that nobody made")
    versions = defaultdict(list)
    for entry in listed:
        versions[entry["subject"]].append(entry["version"])
    for subject, numbers in versions.items():
        equal(sorted(numbers), list(range(1, len(numbers) + 1)), f"the versions of {subject}")
    for schema, number in pairs:
        equal(registry.call(f"/schemas/ids/{number}")["schema"], schema, f"id {number}")
    return sorted((entry["subject"], entry["version"], entry["id"]) for entry in listed)


@case
def no_id_is_given_twice_and_none_is_lost() -> None:
    with temporary_folder() as folder, ExitStack() as at_end:
        kafka: Broker | Kafka = Broker(folder, *BROKER_SETTINGS).serving() if BROKER else Kafka(folder / "kafka", *BROKER_SETTINGS)
        at_end.enter_context(kafka)
        registries = [at_end.enter_context(Registry(kafka.at, *REGISTRY_SETTINGS, name=f"registry {number}")) for number in range(3)]
        clients, leaders = Clients(registries), []
        at_end.callback(clients.end)
        for number, blow in enumerate(BLOWS):
            leader = leader_of([registry.serving() for registry in registries])
            leaders.append(leader.port)
            clients.allowance.release(SHARE)
            clients.wait_for(number * SHARE + SHARE // 4)
            say(f"{blow} after {len(clients.acknowledged)} registrations; {leader.url} leads")
            strike(blow, leader, registries, kafka)
            # A frozen leader wakes with old requests and old ids, while its successor gives out new ones.
            clients.wait_for(min(len(clients.acknowledged) + CLIENTS, (number + 1) * SHARE))
            leader.thaw()
        clients.allowance.release(REGISTRATIONS)
        clients.wait_for(REGISTRATIONS)
        leaders.append(leader_of(registries).port)
        changes = sum(before != after for before, after in pairwise(leaders))
        assert changes >= 3, f"the leaders were {leaders}"
        assert clients.failures, "no request has failed"
        registries.append(at_end.enter_context(Registry(kafka.at, *REGISTRY_SETTINGS, name="registry 3")))
        states = [eventually(lambda it=registry: check(it.serving(), clients.acknowledged)) for registry in registries]
        equal(states, [states[0]] * len(states), "the versions of all registries")
        print(f"{len(states[0])} versions, {changes} changes of the leader, repeats by status {dict(Counter(clients.failures))}")


if __name__ == "__main__":
    main()

"""The cluster's addresses, its commands, and the report for a failed test."""

from __future__ import annotations

import functools
import inspect
import os
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeVar, cast

from ._process import RESPONSE_TIMEOUT_S, ClusterError, Process

if TYPE_CHECKING:
    from typing_extensions import Self

LOG_TAIL_LINES = 30
LOG_TAIL_BYTES = 16384
# A report waits this long for an interrupted command to finish.
BUSY_TIMEOUT_S = 2

Method = TypeVar("Method", bound="Callable[..., Any]")


class Fault(NamedTuple):
    """A seeded fault that the cluster has injected."""

    at_ms: int
    kind: str
    text: str


def rejects_missing_leader(method: Method) -> Method:
    """Stops `kill(leader(topic))` from killing all brokers when the partition has no leader."""

    @functools.wraps(method)
    def checked(self: Cluster, *args: object, **kwargs: object) -> object:
        if self._found_no_leader and inspect.signature(method).bind(self, *args, **kwargs).arguments.get("broker", 0) is None:
            raise ClusterError("`broker` is None, and leader() has found a partition without a leader: name a broker, or leave it out")
        return method(self, *args, **kwargs)

    return cast("Method", checked)


class Cluster:
    """Starts brokers on free loopback ports, and returns when they are ready.

    `settings` are broker settings, and `faults` is the seed of injected faults. Each keyword is the option of
    `headwater-platform test-cluster` with that name. A method without its `broker` applies to all brokers. Threads may
    share a cluster. Failures raise `ClusterError`.
    """

    def __init__(
        self,
        brokers: int = 1,
        registry: bool = False,
        settings: Mapping[str, str | float] | None = None,
        faults: int | None = None,
        *,
        fault_kinds: str | None = None,
        auto_topics: Literal["kafka", "instant"] | None = None,
        port: int | None = None,
        first_broker_id: int | None = None,
        sasl: bool = False,
        tls: bool = False,
        connect: bool = False,
        sql: bool = False,
        registry_port: int | None = None,
        connect_port: int | None = None,
        sql_port: int | None = None,
    ) -> None:
        flags = [f"--brokers={brokers}", *(f"--set={name}={value}" for name, value in as_texts(settings).items())]
        for name, switch in {"registry": registry, "sasl": sasl, "tls": tls, "connect": connect, "sql": sql}.items():
            if not isinstance(switch, bool):
                raise ClusterError(f"{name} must be True or False, not {switch!r}")
            if switch:
                flags.append(f"--{name}")
        values = {
            "faults": faults,
            # A suite may name its kinds once, and get a seed only in some runs.
            "fault-kinds": None if faults is None else fault_kinds,
            "auto-topics": auto_topics,
            "port": port,
            "first-broker-id": first_broker_id,
            "registry-port": registry_port,
            "connect-port": connect_port,
            "sql-port": sql_port,
        }
        flags += [f"--{name}={value}" for name, value in values.items() if value is not None]
        self._process = Process(flags)
        greeting = self._process.greeting
        self.bootstrap_servers: str = greeting["bootstrap_servers"]
        self.brokers: dict[int, str] = {broker["id"]: broker["address"] for broker in greeting["brokers"]}
        self.registry_url: str | None = greeting["registry_url"]
        self.connect_url: str | None = greeting["connect_url"]
        self.sql_url: str | None = greeting["sql_url"]
        # The address and the credentials, under librdkafka's names.
        self.client_properties: dict[str, str] = greeting["client_properties"]
        # The variables that `test-cluster -- COMMAND` would set.
        self.environment: dict[str, str] = greeting["environment"]
        self.seed = faults
        self._found_no_leader = False
        # Whether the last list of seeded faults had one.
        self._met_fault = False
        self._final_report: str | None = None
        # The open file stays readable after a crash, when the directory is removed.
        self._log = open(greeting["log"], "rb", buffering=0)  # noqa: SIM115

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<headwater.Cluster {self.bootstrap_servers}>"

    def close(self) -> None:
        """Ends the cluster and removes its data. It has no effect the second time, or in a forked child."""
        if self._process.inherited:
            return
        try:
            self._final_report = self._report(ask=not self._process.busy)
        finally:
            self._process.close()
            self._log.close()

    @rejects_missing_leader
    def kill(self, broker: int | None = None) -> None:
        """Crashes a broker."""
        self._process.call("kill", broker=broker)

    @rejects_missing_leader
    def stop(self, broker: int | None = None) -> None:
        """Shuts a broker down cleanly."""
        self._process.call("stop", broker=broker)

    @rejects_missing_leader
    def restart(self, broker: int | None = None) -> None:
        """Restarts a broker with the same address and data."""
        self._process.call("restart", broker=broker)

    @rejects_missing_leader
    def start(self, broker: int | None = None) -> None:
        """Starts a broker if it is stopped."""
        self._process.call("start", broker=broker)

    @rejects_missing_leader
    def pause(self, broker: int | None = None) -> None:
        """Makes a broker stop responding until `resume`. Its connections stay open."""
        self._process.call("pause", broker=broker)

    @rejects_missing_leader
    def resume(self, broker: int | None = None) -> None:
        """Ends a pause."""
        self._process.call("resume", broker=broker)

    @rejects_missing_leader
    def cut_connections(self, broker: int | None = None) -> None:
        """Closes a broker's connections."""
        self._process.call("cut_connections", broker=broker)

    def lose_disk(self, broker: int) -> None:
        """Kills a broker, and deletes its data. It needs three or more brokers."""
        self._process.call("lose_disk", broker=broker)

    def wait_until_in_sync(self) -> None:
        """Waits until the replicas on healthy brokers are in sync. It fails if a partition has no leader."""
        self._process.call("wait_until_in_sync")

    @rejects_missing_leader
    def delay(self, ms: int, broker: int | None = None) -> None:
        """Delays a broker's handling of requests. 0 ends the delay."""
        self._process.call("delay", ms=ms, broker=broker)

    @rejects_missing_leader
    def set_disk(self, state: Literal["working", "full", "broken", "hung"], broker: int | None = None) -> None:
        """Makes a broker's disk fail, or work again."""
        self._process.call("set_disk", state=state, broker=broker)

    @rejects_missing_leader
    def set(self, name: str, value: str | float, broker: int | None = None) -> None:
        """Changes a broker setting at the next restart."""
        self._process.call("set", name=name, value=as_text(value), broker=broker)

    @rejects_missing_leader
    def refuse(self, api: str, error: str, count: int = 1, broker: int | None = None, topic: str | None = None) -> None:
        """Fails the next requests of an API, or those for one topic, as in `refuse("Produce", "NOT_ENOUGH_REPLICAS")`."""
        self._process.call("refuse", api=api, error=error, count=count, broker=broker, topic=topic)

    @rejects_missing_leader
    def lose_response(self, api: str, count: int = 1, broker: int | None = None) -> None:
        """Lets the next requests of an API take effect, and then closes their connections without a response."""
        self._process.call("lose_response", api=api, count=count, broker=broker)

    def advance(self, ms: int) -> int:
        """Advances the brokers' clocks, and returns `now()`. Clients keep the real time, so stamp new records with `now()`."""
        return int(self._process.call("advance", ms=ms)["now_ms"])

    def now(self) -> int:
        """The brokers' time, in milliseconds since 1970."""
        return int(self._process.call("now")["now_ms"])

    def create_topic(self, topic: str, partitions: int = 1, configs: Mapping[str, str | float] | None = None) -> None:
        """Creates a topic."""
        self._process.call("create_topic", topic=topic, partitions=partitions, configs=as_texts(configs))

    def set_group_config(self, group: str, name: str, value: str | float) -> None:
        """Sets a group config, such as `share.auto.offset.reset`."""
        self._process.call("set_group_config", group=group, name=name, value=as_text(value))

    def leader(self, topic: str, partition: int = 0) -> int | None:
        """The id of a partition's leader, or None if it has no leader."""
        broker: int | None = self._process.call("leader", topic=topic, partition=partition)["broker"]
        self._found_no_leader |= broker is None
        return broker

    @rejects_missing_leader
    def move_leader(self, topic: str, partition: int = 0, broker: int | None = None) -> int:
        """Makes `broker`, or else any other replica, a partition's leader. Returns its id."""
        return int(self._process.call("move_leader", topic=topic, partition=partition, broker=broker)["broker"])

    def expel_member(self, group: str, member: str | None = None) -> str:
        """Removes `member`, or else any one member, from a group. Returns its member id."""
        return str(self._process.call("expel_member", group=group, member=member)["member"])

    def wait_for_assignment(self, group: str, members: int | None = None, timeout_ms: int | None = None) -> list[str]:
        """Waits until a group is stable, has partitions and has that many members. Returns their ids.

        Most consumers join only while they poll, so run them in other threads.
        """
        return list(self._process.call("wait_for_assignment", group=group, members=members, timeout_ms=timeout_ms)["members"])

    def reset(self) -> None:
        """Ends the manual faults, and deletes the topics and groups. The addresses stay."""
        self._process.call("reset")

    def begin_test(self, name: str, kinds: str | None = None) -> None:
        """Starts a test's own schedule and list of faults. The pytest plug-in calls this before each test."""
        self._process.call("begin_test", name=name, kinds=kinds)
        self._found_no_leader = False

    def set_fault_kinds(self, kinds: str) -> None:
        """Chooses the kinds of seeded faults, such as "all,-restart", and starts the schedule again."""
        self._process.call("set_fault_kinds", kinds=kinds)

    def stop_faults(self) -> None:
        """Ends the seeded faults until the next test, so that a test can check its results without them."""
        self._process.call("stop_faults")

    def faults(self) -> list[Fault]:
        """The seeded faults of the current test."""
        return [Fault(fault["at_ms"], fault["kind"], fault["text"]) for fault in self._faults(RESPONSE_TIMEOUT_S)["faults"]]

    def unused_faults(self) -> list[str]:
        """The calls of `refuse` and `lose_response` in the current test that have hit fewer requests than their count."""
        manual = self._faults(RESPONSE_TIMEOUT_S)["manual"]
        return [f"{it['kind']}: {it['text']}" for it in manual if it.get("used", 0) < it.get("count", 0)]

    def report(self) -> str:
        """The seed, the current test's faults and the end of the log. It also works after a crash and after `close`."""
        return self._report(ask=True)

    def _faults(self, timeout_s: float) -> dict[str, Any]:
        response = self._process.call("faults", timeout_s)
        self._met_fault = bool(response["faults"])
        return response

    def _report(self, ask: bool) -> str:
        if self._final_report is not None:
            return self._final_report
        heading = f"brokers: {len(self.brokers)}, fault seed: {'none' if self.seed is None else self.seed}"
        lines = [heading, "the cluster did not finish its last command"]
        try:
            if ask:
                lines = [self._faults(BUSY_TIMEOUT_S if self._process.busy else RESPONSE_TIMEOUT_S)["text"]]
        except ClusterError as error:
            lines = [heading, str(error)]
        return "\n".join([*lines, "end of the log:", *self._log_tail()])

    def _log_tail(self) -> list[str]:
        if self._log.closed:
            return []
        start = max(0, os.fstat(self._log.fileno()).st_size - LOG_TAIL_BYTES)
        return os.pread(self._log.fileno(), LOG_TAIL_BYTES, start).decode(errors="replace").splitlines()[-LOG_TAIL_LINES:]


def as_text(value: object) -> str:
    if not isinstance(value, (str, int, float)):
        raise ClusterError(f"a setting's value must be a string, a number or a bool, not {value!r}")
    return str(value).lower() if isinstance(value, bool) else str(value)


def as_texts(settings: Mapping[str, object] | None) -> dict[str, str]:
    if settings is not None and not isinstance(settings, Mapping):
        raise ClusterError(f"configs and settings must be a dict, not {settings!r}")
    return {name: as_text(value) for name, value in (settings or {}).items()}

"""The cluster's addresses, its commands, and the report for a failed test."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Literal, NamedTuple

from ._process import RESPONSE_TIMEOUT_S, ClusterError, Process

if TYPE_CHECKING:
    from typing_extensions import Self

LOG_TAIL_LINES = 30
LOG_TAIL_BYTES = 16384
# A report waits this long for an interrupted command to finish.
BUSY_TIMEOUT_S = 2


class Fault(NamedTuple):
    """A seeded fault that the cluster has injected."""

    at_ms: int
    kind: str
    text: str


class Cluster:
    """Starts brokers on free loopback ports, and returns when they are ready.

    `settings` are broker settings, and `faults` is the seed of injected faults. Broker ids begin at 1. A method
    without its `broker` applies to all brokers. Threads may share a cluster. Failures raise `ClusterError`.
    """

    def __init__(
        self,
        brokers: int = 1,
        registry: bool = False,
        settings: Mapping[str, str | float] | None = None,
        faults: int | None = None,
    ) -> None:
        if not isinstance(registry, bool):
            raise ClusterError(f"registry must be True or False, not {registry!r}")
        flags = [f"--brokers={brokers}", *(f"--set={name}={value}" for name, value in as_texts(settings).items())]
        if registry:
            flags.append("--registry")
        if faults is not None:
            flags.append(f"--faults={faults}")
        self._process = Process(flags)
        greeting = self._process.greeting
        self.bootstrap_servers: str = greeting["bootstrap_servers"]
        self.brokers: dict[int, str] = {broker["id"]: broker["address"] for broker in greeting["brokers"]}
        self.registry_url: str | None = greeting["registry_url"]
        self.seed = faults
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

    def kill(self, broker: int | None = None) -> None:
        """Crashes a broker."""
        self._process.call("kill", broker=broker)

    def stop(self, broker: int | None = None) -> None:
        """Shuts a broker down cleanly."""
        self._process.call("stop", broker=broker)

    def restart(self, broker: int | None = None) -> None:
        """Restarts a broker with the same address and data."""
        self._process.call("restart", broker=broker)

    def start(self, broker: int | None = None) -> None:
        """Starts a broker if it is stopped."""
        self._process.call("start", broker=broker)

    def pause(self, broker: int | None = None) -> None:
        """Makes a broker stop responding until `resume`. Its connections stay open."""
        self._process.call("pause", broker=broker)

    def resume(self, broker: int | None = None) -> None:
        """Ends a pause."""
        self._process.call("resume", broker=broker)

    def cut_connections(self, broker: int | None = None) -> None:
        """Closes a broker's connections."""
        self._process.call("cut_connections", broker=broker)

    def lose_disk(self, broker: int) -> None:
        """Kills a broker, and deletes its data. It needs three or more brokers."""
        self._process.call("lose_disk", broker=broker)

    def wait_until_in_sync(self) -> None:
        """Waits until the replicas on healthy brokers are in sync. It fails if a partition has no leader."""
        self._process.call("wait_until_in_sync")

    def delay(self, ms: int, broker: int | None = None) -> None:
        """Delays a broker's handling of requests. 0 ends the delay."""
        self._process.call("delay", ms=ms, broker=broker)

    def set_disk(self, state: Literal["working", "full", "broken", "hung"], broker: int | None = None) -> None:
        """Makes a broker's disk fail, or work again."""
        self._process.call("set_disk", state=state, broker=broker)

    def set(self, name: str, value: str | float, broker: int | None = None) -> None:
        """Changes a broker setting at the next restart."""
        self._process.call("set", name=name, value=as_text(value), broker=broker)

    def refuse(self, api: str, error: str, count: int = 1, broker: int | None = None) -> None:
        """Fails the next requests of an API, as in `refuse("Produce", "NOT_ENOUGH_REPLICAS")`."""
        self._process.call("refuse", api=api, error=error, count=count, broker=broker)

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
        return broker

    def move_leader(self, topic: str, partition: int = 0, broker: int | None = None) -> int:
        """Makes `broker`, or else any other replica, a partition's leader. Returns its id."""
        return int(self._process.call("move_leader", topic=topic, partition=partition, broker=broker)["broker"])

    def expel_member(self, group: str, member: str | None = None) -> str:
        """Removes `member`, or else any one member, from a group. Returns its member id."""
        return str(self._process.call("expel_member", group=group, member=member)["member"])

    def stop_faults(self) -> None:
        """Ends the seeded faults, so that a test can check its results without them."""
        self._process.call("stop_faults")

    def faults(self) -> list[Fault]:
        """The seeded faults so far."""
        return self._faults(RESPONSE_TIMEOUT_S)

    def report(self) -> str:
        """The seed, the faults and the end of the log. It also works after a crash and after `close`."""
        return self._report(ask=True)

    def _faults(self, timeout_s: float) -> list[Fault]:
        faults = self._process.call("faults", timeout_s)["faults"]
        return [Fault(fault["at_ms"], fault["kind"], fault["text"]) for fault in faults]

    def _report(self, ask: bool) -> str:
        if self._final_report is not None:
            return self._final_report
        lines = [f"brokers: {len(self.brokers)}, fault seed: {'none' if self.seed is None else self.seed}"]
        try:
            if ask:
                timeout_s = BUSY_TIMEOUT_S if self._process.busy else RESPONSE_TIMEOUT_S
                lines += [f"{at_ms:>7} ms  {kind}: {text}" for at_ms, kind, text in self._faults(timeout_s)]
            else:
                lines.append("the cluster did not finish its last command")
        except ClusterError as error:
            lines.append(str(error))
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

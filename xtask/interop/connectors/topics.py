"""Reads the topic of a source, with a foreign client."""
import json
from typing import Any, NamedTuple

from consumers import Records
from processes import Platform

TOMBSTONE = "tombstone"


class Event(NamedTuple):
    """A record. `op` is Debezium's, or TOMBSTONE. A delete and a tombstone have no version."""

    partition: int
    offset: int
    op: str
    version: int | None
    key: int


def version_in(after: Any) -> int | None:
    """The `after` of MongoDB is text."""
    return after and (json.loads(after) if isinstance(after, str) else after)["version"]


class Topic:
    """All committed records so far."""

    def __init__(self, broker: Platform, name: str) -> None:
        self.name, self.records = name, Records(broker.at, name, metadata_s=10)
        self.events: list[Event] = []

    def read(self) -> list[Event]:
        for message in self.records.read()[len(self.events):]:
            value = json.loads(message.value())["payload"] if message.value() else {"op": TOMBSTONE, "after": None}
            key = int(json.loads(message.key())["payload"]["id"])
            self.events.append(Event(message.partition(), message.offset(), value["op"], version_in(value["after"]), key))
        return self.events

"""Draws the shape of a record, changes of it, and plain values. Each format spells a shape in its own way."""
import copy
import itertools
import struct
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Any, ClassVar

from values.oracle import Nanos, Single

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# Some differ only in case, and some are names that the sink gives to its own columns.
NAMES = ["a", "A", "b", "id", "ID", "a__string", "a__double", "a__json", "A_2", "_rest", "_kafka", "value", "element", "name", "total"]
TEXTS = ["", "b", "01234", "1e3", "+49", "1.10", "12", "true", "2026-03-04", '{"a": 1}', 'Zoë "\\\n😀']
DEPTH = 3


@dataclass
class Shape:
    """`kind` is a scalar of the format, or record, list, map, optional, union or again. The last repeats an enclosing record."""
    kind: str
    number: int
    name: str = ""
    parts: list["Shape"] = field(default_factory=list)
    target: int = 0

    def walk(self, records: tuple[int, ...] = ()) -> Iterator[tuple["Shape", tuple[int, ...]]]:
        """Each shape with the numbers of the records around it."""
        yield self, records
        for part in self.parts:
            yield from part.walk((*records, self.number) if self.kind == "record" else records)

    def find(self, number: int) -> "Shape":
        return next(it for it, _ in self.walk() if it.number == number and it.kind == "record")

    def is_untyped(self) -> bool:
        return self.kind in ("again", "any") or self.kind in ("list", "map", "optional") and self.parts[0].is_untyped()


class Format(ABC):
    TYPE: ClassVar[str | None]
    # A change within a family is often compatible, so half of the changes stay there.
    FAMILIES: ClassVar[list[list[str]]]
    NAMES: ClassVar[list[str]] = NAMES

    def __init__(self, random: Random) -> None:
        self.random, self.numbers = random, itertools.count(1)
        self.scalars = [kind for family in self.FAMILIES for kind in family]

    @abstractmethod
    def schema(self, root: Shape) -> str:
        """The text for the registry, which may refuse it."""

    @abstractmethod
    def record(self, root: Shape) -> tuple[bytes, dict[str, Any]]:
        """The bytes after the schema's id, and the values in them."""

    def draw(self, records: tuple[int, ...] = (), depth: int = 0, name: str = "") -> Shape:
        nested = ["record", "record", "list", "list", "map", "optional", "union", "again"]
        kind = self.random.choice(nested if depth < DEPTH and self.random.random() < 0.5 else self.scalars) if records else "record"
        shape = Shape(kind, next(self.numbers), name)
        if kind == "record":
            names = self.random.sample(self.NAMES, self.random.randint(0, 3) if records else 10)
            shape.parts = [self.draw((*records, shape.number), depth + 1, it) for it in names]
        elif kind == "again":
            shape.target = self.random.choice(records)
        elif kind in nested:
            shape.parts = [self.draw(records, depth + 1) for _ in range(self.random.randint(2, 3) if kind == "union" else 1)]
        return shape

    def change(self, root: Shape) -> Shape:
        root = copy.deepcopy(root)
        shape, records = self.random.choice(list(root.walk()))
        family = next((it for it in self.FAMILIES if shape.kind in it), None)
        free = [it for it in self.NAMES if it not in [part.name for part in shape.parts]]
        is_small = shape is root or self.random.random() < 0.6
        if is_small and family:
            shape.kind = self.random.choice(family)
        elif is_small and shape.kind in ("record", "union"):
            action = self.random.choice(["add", "add", "remove", "rename", "reorder"]) if len(shape.parts) > 1 else "add"
            if action == "add" and free:
                new = self.draw(records or (root.number,), 2)
                new = Shape("optional", next(self.numbers), self.random.choice(free), [new]) if shape.kind == "record" else new
                shape.parts.insert(self.random.randint(0, len(shape.parts)), new)
            elif action == "rename" and free:
                self.random.choice(shape.parts).name = self.random.choice(free)
            elif action == "remove":
                shape.parts.remove(self.random.choice(shape.parts))
            else:
                self.random.shuffle(shape.parts)
        else:
            old, new = copy.copy(shape), self.draw(records, 2)
            shape.kind, shape.parts = self.random.choice([("union", [old, new]), ("union", [new, old]), ("optional", [old]), ("list", [old]),
                                                          (new.kind, new.parts)])
            if shape.parts is new.parts:
                shape.number, shape.target = new.number if new.kind == "record" else shape.number, new.target
        return root

    def whole(self, bits: int, is_signed: bool = True) -> int:
        least = -2 ** (bits - 1) if is_signed else 0
        return self.random.choice([0, 7, least, least + 2**bits - 1, least + self.random.getrandbits(bits)])

    def double(self) -> float:
        return self.random.choice([2.5, 3.0, 0.1, -0.0, 1e30, float("inf"), float("nan"), self.random.uniform(-1e6, 1e6)])

    def single(self) -> Single:
        return Single(struct.unpack("f", struct.pack("f", self.double()))[0])

    def text(self) -> str:
        return self.random.choice(TEXTS)

    def count(self, depth: int) -> int:
        return self.random.randint(0, 3) if depth < 2 * DEPTH else 0

    def instant(self, unit_nanos: int, is_local: bool = False) -> tuple[int, datetime | Nanos]:
        count = self.random.randint(-2 * 10**18, 4 * 10**18) // unit_nanos
        micros, nanos = divmod(count * unit_nanos, 1000)
        moment = (EPOCH + timedelta(microseconds=micros)).replace(tzinfo=None if is_local else UTC)
        return count, Nanos(moment, nanos) if nanos else moment

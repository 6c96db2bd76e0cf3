"""Shapes as Avro, with the types of Debezium. fastavro writes the records."""
import io
import json
from datetime import timedelta
from decimal import Decimal
from typing import Any, ClassVar

import fastavro

from values.oracle import Choice, Entries, Untyped
from values.shapes import EPOCH, Format, Shape

DAY_NANOS = 86_400 * 10**9
# The base type, the meaning and the unit in nanoseconds. The capitalised names are Debezium's.
TIMES = {"date": ("int", "date", DAY_NANOS), "time-millis": ("int", "time", 10**6), "time-micros": ("long", "time", 1000),
         "timestamp-millis": ("long", "utc", 10**6), "timestamp-micros": ("long", "utc", 1000), "timestamp-nanos": ("long", "utc", 1),
         "local-timestamp-millis": ("long", "local", 10**6), "Date": ("int", "date", DAY_NANOS), "Time": ("int", "time", 10**6),
         "MicroTime": ("long", "time", 1000), "Timestamp": ("long", "local", 10**6), "MicroTimestamp": ("long", "local", 1000),
         "NanoTimestamp": ("long", "local", 1), "ZonedTimestamp": ("string", "utc", 1000)}
DECIMALS = {"cents": (12, 2), "rate": (20, 6), "huge": (50, 4)}


def branches(shape: Shape) -> list[Shape | None]:
    """Avro has no union inside a union. None is the branch null."""
    if shape.kind not in ("optional", "union"):
        return [None, shape] if shape.kind == "again" else [shape]
    found = [None] * (shape.kind == "optional") + [it for part in shape.parts for it in branches(part)]
    return sorted({branch_name(it): it for it in found}.values(), key=lambda it: it is not None)


def branch_name(shape: Shape | None) -> str:
    kind = single(shape)
    return kind if isinstance(kind, str) else kind.get("name", kind["type"])


def spell(shape: Shape) -> Any:
    kinds = [single(it) for it in branches(shape)]
    return kinds if len(kinds) > 1 else kinds[0]


def single(shape: Shape | None) -> Any:
    if shape is None:
        return "null"
    name = f"{shape.kind}{shape.number}"
    match shape.kind:
        case "record":
            fields = [{"name": it.name, "type": spell(it), **({"default": None} if None in branches(it) else {})} for it in shape.parts]
            return {"type": "record", "name": name, "fields": fields}
        case "again":
            return f"record{shape.target}"
        case "list":
            return {"type": "array", "items": spell(shape.parts[0])}
        case "map":
            return {"type": "map", "values": spell(shape.parts[0])}
        case "enum":
            return {"type": "enum", "name": name, "symbols": ["NEW", "PAID"]}
        case "fixed":
            return {"type": "fixed", "name": name, "size": 3}
        case "numeric":
            return {"type": "record", "name": name, "connect.name": "io.debezium.data.VariableScaleDecimal",
                    "fields": [{"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}]}
        case kind if kind in DECIMALS:
            return {"type": "bytes", "logicalType": "decimal", "precision": DECIMALS[kind][0], "scale": DECIMALS[kind][1]}
        case kind if kind in TIMES:
            return {"type": TIMES[kind][0], **({"logicalType": kind} if kind.islower() else {"connect.name": f"io.debezium.time.{kind}"})}
    return shape.kind


class Avro(Format):
    TYPE = "AVRO"
    FAMILIES: ClassVar = [["int", "long", "float", "double"], ["string", "bytes"], ["int", "long", "string", *TIMES], ["bytes", *DECIMALS],
                          ["boolean", "enum", "fixed", "numeric"]]

    def schema(self, root: Shape) -> str:
        return json.dumps(spell(root))

    def record(self, root: Shape) -> tuple[bytes, dict[str, Any]]:
        (datum, wanted), output = self.value(root, root, 0), io.BytesIO()
        fastavro.schemaless_writer(output, spell(root), datum)
        return output.getvalue(), wanted

    def value(self, root: Shape, shape: Shape, depth: int) -> tuple[Any, Any]:
        """The value for fastavro, and the value that the table must have."""
        choices = branches(shape)
        if (chosen := self.random.choice(choices) if self.count(depth) else choices[0]) is None:
            return None, None
        datum, wanted = self.branch(root, chosen, depth + 1)
        inner = [chosen]
        while len(inner) == 1 and inner[0].kind in ("list", "map"):
            inner = [it for it in branches(inner[0].parts[0]) if it]
        # A list has one scale for all its decimals.
        if [it.kind for it in inner] == ["again"] or chosen.parts and [it.kind for it in inner] == ["numeric"]:
            wanted = Untyped(wanted)
        name = branch_name(chosen)
        return (name, datum) if len(choices) > 1 else datum, Choice(name, wanted) if sum(map(bool, choices)) > 1 else wanted

    def branch(self, root: Shape, shape: Shape, depth: int) -> tuple[Any, Any]:
        match shape.kind:
            case "again":
                return self.branch(root, root.find(shape.target), depth + 1)
            case "record" | "map":
                parts = {it.name: it for it in shape.parts} if shape.kind == "record" else {self.text(): shape.parts[0] for _ in range(self.count(depth))}
                pairs = {name: self.value(root, it, depth) for name, it in parts.items()}
                datum, wanted = ({name: it[side] for name, it in pairs.items()} for side in (0, 1))
                return datum, wanted if shape.kind == "record" else Entries(wanted)
            case "list":
                items = [self.value(root, shape.parts[0], depth) for _ in range(self.count(depth))]
                return [it[0] for it in items], [it[1] for it in items]
            case kind if kind in (*DECIMALS, "numeric"):
                digits, scale = DECIMALS.get(kind, (45, self.random.choice([0, 1, 20])))
                unscaled = self.random.choice([1, -1]) * self.random.randrange(10 ** self.random.randint(1, digits))
                data = unscaled.to_bytes(24, signed=True)
                return {"scale": scale, "value": data} if kind == "numeric" else data, Decimal(f"{unscaled}e-{scale}")
            case kind if kind in TIMES:
                base, meaning, unit = TIMES[kind]
                if meaning == "time":
                    count = self.random.randrange(DAY_NANOS // unit)
                    return count, (EPOCH + timedelta(microseconds=count * unit // 1000)).time()
                count, moment = self.instant(unit, is_local=meaning == "local")
                return moment.isoformat() if base == "string" else count, moment.date() if meaning == "date" else moment
        value = {"int": self.whole(32), "long": self.whole(64), "float": self.single(), "double": self.double(), "string": self.text(),
                 "bytes": self.random.randbytes(self.count(0)), "fixed": self.random.randbytes(3), "boolean": self.random.random() < 0.5,
                 "enum": self.random.choice(["NEW", "PAID"])}[shape.kind]
        return value, value

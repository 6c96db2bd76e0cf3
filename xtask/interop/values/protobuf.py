"""Shapes as Protobuf. A shape that no field can have, such as a list of lists, gets a message around its inner part."""
import struct
from dataclasses import replace
from datetime import date
from typing import Any, ClassVar

from values.oracle import Entries, Untyped
from values.shapes import Format, Shape

HEAD = """syntax = "proto3";
import "google/protobuf/timestamp.proto"; import "google/protobuf/empty.proto"; import "google/type/date.proto";
"""
MESSAGES = ["google.protobuf.Timestamp", "google.protobuf.Empty", "google.type.Date"]
LABELS = {"list": "repeated {}", "optional": "optional {}", "map": "map<{1}, {0}>", "union": "{}"}


def varint(number: int) -> bytes:
    number %= 2**64
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def tagged(tag: int, wire_type: int, data: bytes) -> bytes:
    return varint(tag << 3 | wire_type) + (varint(len(data)) if wire_type == 2 else b"") + data


def item(shape: Shape) -> Shape:
    """The shape of a single value."""
    return Shape("box", shape.number, parts=[replace(shape, name="inner")]) if shape.kind in LABELS else shape


def key_type(shape: Shape) -> str:
    return "string" if shape.number % 2 else "int32"


def type_name(shape: Shape, messages: list[str]) -> str:
    """Adds the messages that the type needs."""
    if shape.kind not in ("record", "box"):
        return f"Record{shape.target}" if shape.kind == "again" else shape.kind
    lines = []
    for part in shape.parts:
        if part.kind == "union":
            members = (f"{type_name(item(it), messages)} choice{it.number} = {it.number};" for it in part.parts)
            lines.append(f"oneof {part.name} {{ {' '.join(members)} }}")
        else:
            inner = type_name(item(part.parts[0]) if part.kind in LABELS else part, messages)
            lines.append(f"{LABELS.get(part.kind, '{}').format(inner, key_type(part))} {part.name} = {part.number};")
    name = f"{shape.kind.title()}{shape.number}"
    messages.insert(0, f"message {name} {{ {' '.join(lines)} }}")
    return name


class Protobuf(Format):
    TYPE = "PROTOBUF"
    FAMILIES: ClassVar = [["int32", "uint32", "int64", "uint64", "bool", "State"], ["sint32", "sint64"], ["string", "bytes"],
                          ["fixed32", "sfixed32"], ["fixed64", "sfixed64"], ["float", "double"], MESSAGES]

    def schema(self, root: Shape) -> str:
        type_name(root, messages := [])
        return HEAD + "\n".join([*messages, "enum State { NEW = 0; PAID = 1; }"])

    def record(self, root: Shape) -> tuple[bytes, dict[str, Any]]:
        data, wanted = self.message(root, root, 0)
        return b"\0" + data, wanted

    def message(self, root: Shape, shape: Shape, depth: int) -> tuple[bytes, dict[str, Any]]:
        data, wanted = bytearray(), {}

        def put(tag: int, part: Shape, output: bytearray = data) -> Any:
            wire_type, content, value = self.value(root, item(part), depth + 1)
            output += tagged(tag, wire_type, content)
            return value

        for index, part in enumerate(it for it in shape.parts if it.kind == "union"):
            if self.count(depth):
                chosen = self.random.choice(part.parts)
                name = f"{part.name}_{index}"
                name += "_" * any(it.name == name and it.kind != "union" for it in shape.parts)
                wanted[name] = {f"choice{chosen.number}": put(chosen.number, chosen)}
        for part in shape.parts:
            count = self.count(depth)
            if part.kind == "list":
                value = [put(part.number, part.parts[0]) for _ in range(count)]
            elif part.kind == "map":
                value = Entries({})
                for key in (f"key{it}" if key_type(part) == "string" else -it for it in range(count)):
                    entry = bytearray(tagged(1, 2, key.encode()) if isinstance(key, str) else tagged(1, 0, varint(key)))
                    value.value[key] = put(2, part.parts[0], entry)
                    data += tagged(part.number, 2, entry)
            elif part.kind == "union" or not count and part.kind in ("optional", "record", "again", *MESSAGES):
                continue
            else:
                value = put(part.number, part.parts[0] if part.kind == "optional" else part)
            wanted[part.name] = Untyped(value) if part.is_untyped() else value
        return bytes(data), wanted

    def value(self, root: Shape, shape: Shape, depth: int) -> tuple[int, bytes, Any]:
        """The wire type, the bytes and the value."""
        def numbers(*values: int) -> bytes:
            return b"".join(tagged(tag, 0, varint(it)) for tag, it in enumerate(values, 1))

        match kind := shape.kind:
            case "record" | "box" | "google.protobuf.Empty":
                return 2, *self.message(root, shape, depth)
            case "again":
                data, wanted = self.message(root, root.find(shape.target), depth + 2)
                return 2, data, Untyped(wanted)
            case "google.protobuf.Timestamp":
                count, moment = self.instant(unit := self.random.choice([1, 1000]))
                return 2, numbers(*divmod(count * unit, 10**9)), moment
            case "google.type.Date":
                year = self.random.choice([0, 1, 1969, 2026])
                return 2, numbers(year, 3, 4), date(year, 3, 4) if year else Untyped({"year": 0, "month": 3, "day": 4})
            case "string":
                return 2, (text := self.text()).encode(), text
            case "bytes":
                return 2, (data := self.random.randbytes(self.count(0))), data
            case "float":
                return 5, struct.pack("<f", real := self.single()), real
            case "double":
                return 1, struct.pack("<d", real := self.double()), real
            case "bool" | "State":
                return 0, varint(bit := self.random.getrandbits(1)), bool(bit) if kind == "bool" else ["NEW", "PAID"][bit]
        bits, is_signed = int(kind[-2:]), kind[0] in "is"
        number = self.whole(bits, is_signed)
        if "fixed" in kind:
            return 5 if bits == 32 else 1, number.to_bytes(bits // 8, "little", signed=is_signed), number
        return 0, varint(number << 1 ^ number >> 63 if kind.startswith("sint") else number), number

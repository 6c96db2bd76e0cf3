"""Shapes as JSON Schema, and JSON without a schema."""
import json
from decimal import Decimal
from typing import Any, ClassVar

from values.oracle import Choice, Entries, Untyped
from values.shapes import NAMES, Format, Shape

INTEGERS = [0, 7, -12345, 2**31, 2**53 + 1, -2**63, 2**64 - 1, 10**45]
FRACTIONS = [2.5, 3.0, 0.1, 1e-30, Decimal("0.12345678901234567890123")]


def dump(value: Any) -> str:
    match value:
        case Untyped(inner) | Choice(_, inner) | Entries(inner):
            return dump(inner)
        case dict():
            return "{" + ", ".join(f"{json.dumps(key)}: {dump(it)}" for key, it in value.items()) + "}"
        case list():
            return "[" + ", ".join(map(dump, value)) + "]"
    return str(value) if isinstance(value, Decimal) else json.dumps(value)


def is_wide(value: Any) -> bool:
    """Whether this number may not share a list's type with other numbers."""
    return isinstance(value, Decimal) or isinstance(value, int) and abs(value) > 2**53


def inferred(value: Any) -> Any:
    """Marks the lists whose items have no common type, and the fields without a name."""
    def kinds(it: Any, depth: int) -> set[tuple[int, Any]]:
        if isinstance(it, list):
            return {(depth, list)}.union(*(kinds(part, depth + 1) for part in it))
        return set() if it is None else {(depth, "wide" if is_wide(it) else float if type(it) is int else type(it))}

    if isinstance(value, dict):
        return {key: inferred(it) if key or it is None else Untyped(inferred(it)) for key, it in value.items()}
    if not isinstance(value, list):
        return value

    def items(it: Any) -> Any:
        return [items(part) for part in it] if isinstance(it, list) else inferred(it)

    found = kinds(value, 0)
    is_uniform = len(dict(found)) == len(found) and dict(found)[len(found) - 1] not in (list, "wide")
    return items(value) if is_uniform else Untyped(items(value))


class PlainJson(Format):
    TYPE = None
    FAMILIES: ClassVar = [["integer", "number"], ["string", "enum", "any"], ["boolean"]]
    NAMES: ClassVar = [*NAMES, "a.b", "a.element", "größe", "two words"]

    def schema(self, root: Shape) -> str:
        return ""

    def record(self, root: Shape) -> tuple[bytes, dict[str, Any]]:
        value = {it.name: self.anything(2) for it in root.parts[:4]}
        return dump(value).encode(), inferred(value)

    def scalar(self, kind: str) -> Any:
        return self.random.choice({"integer": INTEGERS, "number": INTEGERS + FRACTIONS * 3, "string": [self.text()], "enum": ["NEW", "PAID"],
                                   "boolean": [True, False], "null": [None]}[kind])

    def anything(self, depth: int, kind: str = "") -> Any:
        kinds = ["integer", "number", "string", "boolean", "null", "list", "list", "object"]
        match kind := kind or self.random.choice(kinds):
            case "list":
                common = self.random.choice(["", "", *kinds])
                return [self.anything(depth + 2, common) for _ in range(self.count(depth))]
            case "object":
                return {self.random.choice(["", "a", "A", "b", "a.b", "_rest"]): self.anything(depth + 2) for _ in range(self.count(depth))}
        return self.scalar(kind)


def is_open(shape: Shape) -> bool:
    return shape.number % 3 > 0


def is_required(shape: Shape) -> bool:
    return shape.number % 2 == 0 and not any(it.kind in ("optional", "again") for it, _ in shape.walk())


def spell(shape: Shape, path: str, records: dict[int, str]) -> dict[str, Any]:
    match shape.kind:
        case "record":
            properties = {it.name: spell(it, f"{path}/properties/{it.name}", {**records, shape.number: path}) for it in shape.parts}
            return {"type": "object", "properties": properties, "required": [it.name for it in shape.parts if is_required(it)],
                    "additionalProperties": is_open(shape)}
        case "again":
            return {"$ref": records[shape.target]}
        case "list":
            return {"type": "array", "items": spell(shape.parts[0], f"{path}/items", records)}
        case "map":
            return {"type": "object", "additionalProperties": spell(shape.parts[0], f"{path}/additionalProperties", records)}
        case "optional" | "union":
            return {"anyOf": [spell(it, f"{path}/anyOf/{index}", records) for index, it in enumerate(shape.parts)]
                    + [{"type": "null"}] * (shape.kind == "optional")}
    return {"any": {}, "enum": {"type": "string", "enum": ["NEW", "PAID"]}}.get(shape.kind, {"type": shape.kind})


def json_types(shape: Shape) -> list[str]:
    """The kinds of JSON that the branches take."""
    if shape.kind in ("optional", "union"):
        return [it for part in shape.parts for it in json_types(part)]
    return [{"record": "object", "again": "object", "map": "object"}.get(shape.kind, shape.kind)]


class JsonSchema(PlainJson):
    TYPE = "JSON"

    def schema(self, root: Shape) -> str:
        return json.dumps(spell(root, "#", {}))

    def record(self, root: Shape) -> tuple[bytes, dict[str, Any]]:
        wanted = self.value(root, root, 0)
        return dump(wanted).encode(), wanted

    def value(self, root: Shape, shape: Shape, depth: int) -> Any:
        match shape.kind:
            case "record":
                value = {it.name: self.value(root, it, depth + 1) for it in shape.parts if is_required(it) or self.count(depth)}
                free = [it for it in self.NAMES if is_open(shape) and it not in [part.name for part in shape.parts]]
                value |= inferred({it: self.anything(depth + 2) for it in free[:self.count(depth) // 2]})
            case "again":
                value = self.value(root, root.find(shape.target), depth + 2)
            case "list" | "map":
                items = [self.value(root, shape.parts[0], depth + 1) for _ in range(self.count(depth))]
                value = items if shape.kind == "list" else Entries({f"key{index}": it for index, it in enumerate(items)})
                value = Untyped(value) if any(map(is_wide, items)) else value
            case "optional":
                value = self.value(root, shape.parts[0], depth) if self.count(depth) else None
            case "union":
                value, kinds = self.value(root, self.random.choice(shape.parts), depth), json_types(shape)
                # If several branches take the value, the reader may choose any of them.
                overlaps = kinds.count("object") > 1 or kinds.count("list") > 1 or any(it.kind == "any" or is_free(it) for it, _ in shape.walk())
                value = None if value is None else any_branch(json.loads(dump(value), parse_float=fraction)) if overlaps else Choice(None, value)
            case "any":
                value = inferred(self.anything(depth))
            case kind:
                value = self.scalar(kind)
        inner = shape
        while inner.kind in ("list", "map", "optional"):
            inner = inner.parts[0]
        return Untyped(value) if value is not None and (inner.is_untyped() or is_free(inner)) else value


def is_free(shape: Shape) -> bool:
    """Whether this is an object about whose members the schema says nothing."""
    return shape.kind == "record" and not shape.parts and is_open(shape)


def any_branch(value: Any) -> Any:
    """Allows a union or JSON text at each level of the value."""
    if isinstance(value, dict):
        value = {key: any_branch(it) for key, it in value.items()}
    elif isinstance(value, list):
        value = [any_branch(it) for it in value]
    return None if value is None else Choice(None, Untyped(value))


def fraction(text: str) -> float | Decimal:
    return float(text) if repr(float(text)) == text else Decimal(text)

"""Decides whether a row holds a record's values, by the rules of crates/connectors/iceberg-sink/manual/guide.md."""
import base64
import json
import math
import re
import struct
from dataclasses import dataclass
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any

from pyiceberg.types import IcebergType, ListType, MapType, StructType


@dataclass
class Choice:
    """The chosen branch of a union. JSON Schema's branches have no name."""
    name: str | None
    value: Any


@dataclass
class Entries:
    """A map. A plain dict is a struct."""
    value: dict[Any, Any]


@dataclass
class Untyped:
    """A value for which Iceberg has no type. Only such a value may be JSON text."""
    value: Any


@dataclass
class Nanos:
    """A time that is finer than Iceberg's microseconds."""
    micros: datetime
    nanos: int


class Single(float):
    """A float of 32 bits. Its JSON has fewer digits than the same double."""


def may_be_text(wanted: Any) -> bool:
    match wanted:
        case list():
            return any(map(may_be_text, wanted))
        case Entries(entries):
            return any(map(may_be_text, entries.values()))
        case Choice(_, value):
            return may_be_text(value)
        case Decimal() | int():
            return len(Decimal(wanted).as_tuple().digits) > 38
    return isinstance(wanted, Untyped | Nanos)


def has_nanos(wanted: Any) -> bool:
    if isinstance(wanted, Entries):
        return has_nanos(list(wanted.value.values()))
    if isinstance(wanted, Choice | Untyped):
        return has_nanos(wanted.value)
    return any(map(has_nanos, wanted)) if isinstance(wanted, list) else isinstance(wanted, Nanos)


def is_number(value: Any) -> bool:
    return isinstance(value, int | float | Decimal) and not isinstance(value, bool)


def in_json(wanted: Any, found: Any) -> bool:
    match wanted:
        case Untyped(value) | Choice(None, value):
            return in_json(value, found)
        case Choice(name, value):
            return in_json({name: value}, found) or in_json(value, found)
        case Entries(entries):
            return in_json([list(it) for it in entries.items()] if isinstance(found, list) else entries, found)
        case dict():
            return isinstance(found, dict) and all(in_json(wanted.get(it), found.get(it)) for it in {*wanted, *found})
        case list():
            return isinstance(found, list) and len(wanted) == len(found) and all(map(in_json, wanted, found))
        case Nanos(micros, nanos):
            return in_json(micros, found) and int(re.findall(r"\.(\d+)", found)[0].ljust(9, "0")[6:]) == nanos
        case date() | time():
            return isinstance(found, str) and type(wanted).fromisoformat(found) == wanted
        case bytes():
            return found == base64.b64encode(wanted).decode()
        case float() if not math.isfinite(wanted):
            return found == json.dumps(wanted)
        case Single():
            return is_number(found) and struct.pack("f", found) == struct.pack("f", wanted)
        case float():
            return is_number(found) and float(found) == wanted
    return is_number(wanted) == is_number(found) and wanted == found


def members(found: dict[str, Any], kind: StructType) -> dict[str, list[tuple[Any, IcebergType | None]]]:
    """The values of each field with their columns' types. JSON has no type."""
    result: dict[str, list[tuple[Any, IcebergType | None]]] = {}
    for column in kind.fields:
        if (value := found[column.name]) is None:
            continue
        form, _, name = (column.doc or f"Values of the field {column.name}").partition(" of the field ")
        if form == "Values":
            result.setdefault(name, []).append((value, column.field_type))
            continue
        parsed = json.loads(value, parse_float=Decimal)
        for key, it in ({name: parsed} if name else parsed).items():
            result.setdefault(key, []).append((it, None))
    return result


def in_columns(wanted: Any, found: list[tuple[Any, IcebergType | None]]) -> bool:
    if wanted is None or not found:
        return wanted is None and not found
    texts = sum(kind is None for _, kind in found)
    # A union's struct has the text of its nanoseconds inside.
    needs_text = has_nanos(wanted) and not any("struct" in str(kind) for _, kind in found)
    return (len(found) <= 1 + has_nanos(wanted) and needs_text <= texts <= may_be_text(wanted)
            and all(in_json(wanted, value) if kind is None else in_column(wanted, value, kind) for value, kind in found))


def differences(wanted: dict[str, Any], found: dict[str, Any], kind: StructType) -> list[str]:
    has = members(found, kind)
    return [f"{name!r} is {[value for value, _ in has.get(name, [])]}, not {wanted.get(name)!r}"
            for name in sorted({*wanted, *has}) if not in_columns(wanted.get(name), has.get(name, []))]


def in_column(wanted: Any, found: Any, kind: IcebergType) -> bool:
    if wanted is None or found is None:
        return wanted is found
    match wanted, kind:
        case Choice(name, value), StructType():
            has = members(found, kind)
            chosen = [it for it in has if it == name or name is None and ".OneOf." in it]
            return len(has) == len(chosen) == 1 and in_columns(value if name else wanted, has[chosen[0]]) or in_column(value, found, kind)
        # An earlier version may have left a struct for a recursive field. The recursion then starts one level below.
        case Untyped(dict(fields)), StructType():
            return not differences({key: Untyped(it) if isinstance(it, dict | list | Entries | Choice) else it for key, it in fields.items()}, found, kind)
        case Untyped(list(items)), ListType():
            return in_column([it and Untyped(it) for it in items], found, kind)
        case Untyped(value) | Choice(_, value) | Nanos(value), _:
            return in_column(value, found, kind)
        case (dict(fields) | Entries(fields)), StructType():
            return not differences(fields, found, kind)
        case (dict(entries) | Entries(entries)), MapType():
            return list(entries) == [key for key, _ in found] and all(in_column(entries[key], it, kind.value_type) for key, it in found)
        case list(), ListType():
            return len(wanted) == len(found) and all(in_column(*pair, kind.element_type) for pair in zip(wanted, found, strict=True))
        case float(), _ if isinstance(found, float | Decimal):
            return repr(float(wanted)) == repr(float(found))
    return is_number(wanted) == is_number(found) and wanted == found

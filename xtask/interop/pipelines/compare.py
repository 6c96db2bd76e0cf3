"""Compares the rows of two databases, or those of a database and a pull query."""
import datetime
import math
import re
from decimal import Decimal
from typing import Any

from pipelines.databases import Row
from pipelines.semantics import DOUBLE_TOLERANCE

TIMES = {r"\d{4}-\d\d-\d\dT.*": datetime.datetime, r"\d{4}-\d\d-\d\d": datetime.date, r"\d\d:\d\d.*": datetime.time}


def from_json(value: Any) -> Any:
    """A value of a pull query. The only struct is a key with one field."""
    if isinstance(value, dict):
        [value] = value.values()
    kinds = [kind for pattern, kind in TIMES.items() if isinstance(value, str) and re.fullmatch(pattern, value)]
    return kinds[0].fromisoformat(value) if kinds else value


def plain(value: Any) -> Any:
    """The drivers have different classes for the same value."""
    if isinstance(value, datetime.datetime) and value.tzinfo:
        return value.astimezone(datetime.UTC).replace(tzinfo=None)
    if isinstance(value, datetime.timedelta):
        return (datetime.datetime.min + value).time()
    return value


def is_same(found: Any, wanted: Any) -> bool:
    numbers = [it for it in (found, wanted) if isinstance(it, int | float | Decimal)]
    if len(numbers) == 2 and any(isinstance(it, float) for it in numbers):
        return math.isclose(found, wanted, rel_tol=DOUBLE_TOLERANCE, abs_tol=DOUBLE_TOLERANCE)
    return plain(found) == plain(wanted)


def show(row: Row, names: list[str]) -> str:
    def text(value: Any) -> str:
        return "NULL" if value is None else repr(value[:40]) if isinstance(value, str) else str(value)

    return "(" + ", ".join(f"{name}={text(row.get(name))}" for name in names) + ")"


def differences(found: list[Row], wanted: list[Row], keys: list[str], overflows: dict[str, int]) -> list[str]:
    """One line for each row that differs. Further columns in `found` do not count, because a sink drops none.

    A column in `overflows` may be NULL if the right value has at least that magnitude.
    """
    def is_right(name: str, found: Any, wanted: Any) -> bool:
        return is_same(found, wanted) or (name in overflows and found is None and abs(wanted) >= overflows[name])

    def key(row: Row) -> tuple[Any, ...]:
        return tuple(plain(row.get(it)) for it in keys)

    lines, left = [], {key(row): row for row in wanted}
    for row in found:
        if (partner := left.pop(key(row), None)) is None:
            lines.append(f"extra {show(row, list(row))}")
            continue
        names = [it for it in partner if not is_right(it, row.get(it), partner[it])]
        if names:
            lines.append(f"at {show(row, keys)} found {show(row, names)}, wanted {show(partner, names)}")
    return sorted(lines + [f"missing {show(row, list(row))}" for row in left.values()])

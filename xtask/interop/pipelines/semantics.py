"""All differences between our SQL and that of the databases. docs/services/sql.md lists the same ones for users.

A report gives both sides the same text, except where a method of `Dialect` writes two.
"""
from typing import NamedTuple

from pipelines.tables import Column

# AVG and DOUBLE are binary fractions, so their last digits may differ. All other values are exact.
DOUBLE_TOLERANCE = 1e-9
# A table needs a key, so aggregates without GROUP BY get this constant column.
KEY_OF_TOTALS = "rowkey"


class Text(NamedTuple):
    """A part of a statement, for our server and for the database."""

    ours: str
    theirs: str


def differ(ours: str, theirs: str, *parts: Text) -> Text:
    return Text(ours.format(*(it.ours for it in parts)), theirs.format(*(it.theirs for it in parts)))


def both(pattern: str, *parts: Text) -> Text:
    return differ(pattern, pattern, *parts)


def listed(parts: list[Text], separator: str = ", ") -> Text:
    return both(separator.join("{}" for _ in parts), *parts)


class Dialect:
    def __init__(self, is_postgres: bool, infers_columns: bool) -> None:
        self.is_postgres, self.infers_columns = is_postgres, infers_columns

    # Differences of meaning.

    def column(self, name: str, column: Column) -> Text:
        """A TIMESTAMP keeps milliseconds, and rounds down. Texts compare by code point, whatever the database's collation.

        If the columns come from the registry, Debezium's times are numbers or texts, and need a CAST.
        """
        is_time = column.kind in ("date", "time", "timestamp", "instant")
        ours = f"CAST({name} AS {self.type(column)})" if is_time and self.infers_columns else name
        if column.kind in ("timestamp", "instant"):
            in_mysql = f"({name} - INTERVAL MOD(MICROSECOND({name}), 1000) MICROSECOND)"
            return Text(ours, f"DATE_TRUNC('milliseconds', {name})" if self.is_postgres else in_mysql)
        return Text(ours, f"({name} COLLATE utf8mb4_bin)" if column.kind == "text" and not self.is_postgres else name)

    def keeps_null_group(self, keys_count: int) -> bool:
        """A record's key cannot be NULL, but a part of it can. No primary key takes NULL, so such a report has no sink.

        All other reports use COALESCE or IS NOT NULL, on both sides.
        """
        return keys_count > 1

    def product(self, value: Text, factor: int) -> Text:
        """A product, like a SUM, gives NULL and a warning if it leaves its type. PostgreSQL would reject it without the CAST."""
        return differ(f"({{}} * {factor})", f"(CAST({{}} AS DECIMAL(30, 2)) * {factor})", value)

    def aggregate(self, name: str, value: Text | None, condition: Text | None) -> Text:
        """AVG gives a DOUBLE. MySQL only lacks the spelling FILTER."""
        if value and name == "AVG":
            value = differ("{}", f"CAST({{}} AS {'DOUBLE PRECISION' if self.is_postgres else 'DOUBLE'})", value)
        call = "COUNT(DISTINCT {})" if name == "COUNT DISTINCT" else name + "({})"
        plain = both(call, value or both("*"))
        if not condition:
            return plain
        filtered = both("{} FILTER (WHERE {})", plain, condition)
        with_case = both(call, both("CASE WHEN {} THEN {} END", condition, value or both("1")))
        return filtered if self.is_postgres else Text(filtered.ours, with_case.theirs)

    # Differences of spelling.

    def type(self, column: Column) -> str:
        """MySQL's BOOLEAN is a number."""
        types = {"decimal": f"DECIMAL({column.size}, {column.scale})", "text": "STRING", "instant": "TIMESTAMP",
                 "boolean": "BOOLEAN" if self.is_postgres else "INT"}
        return types.get(column.kind, column.kind.upper())

    def literal(self, column: Column, text: str) -> Text:
        """A time has a T before its clock, and at most milliseconds."""
        if column.kind in ("timestamp", "instant"):
            text = f"'{text[1:-1][:23]}'"
            return Text(text.replace(" ", "T"), f"TIMESTAMP {text}")
        return Text(text, f"{column.kind.upper()} {text}" if column.kind in ("date", "time") else text)

    def quotient(self, value: Text, divisor: int) -> Text:
        return differ(f"({{}} / {divisor})", f"({{}} {'/' if self.is_postgres else 'DIV'} {divisor})", value)

    def length(self, text: Text) -> Text:
        return differ("LENGTH({})", "CHAR_LENGTH({})", text)

    def date_trunc(self, unit: str, time: Text) -> Text:
        ours = f"DATE_TRUNC('{unit}', {{}})"
        kept = {"year": "%Y-01-01", "month": "%Y-%m-01", "day": "%Y-%m-%d", "hour": "%Y-%m-%d %H:00:00"}[unit]
        return differ(ours, ours if self.is_postgres else f"CAST(DATE_FORMAT({{}}, '{kept}') AS DATETIME)", time)

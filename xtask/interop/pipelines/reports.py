"""Draws reports, each as a statement for our SQL and one for the database. They differ only as `semantics` says."""
from dataclasses import dataclass, field

from pipelines.semantics import Dialect, Text, both, listed
from pipelines.tables import HOUR_MS, Column, Shop, Table

NUMBERS, INTEGERS, TIMESTAMPS = ("int", "bigint", "decimal", "double"), ("int", "bigint"), ("timestamp", "instant")
ORDERED = (*NUMBERS, *TIMESTAMPS, "text", "date", "time")
EARLIEST = "SET 'auto.offset.reset' = 'earliest'; "
# An alias, its table, and the earlier column that refers to it.
Join = tuple[str, str, str | None]
CUSTOMER, PRODUCT = ("c", "customers", "o.customer_id"), ("p", "products", "o.product_id")
REFERRER = ("r", "customers", "c.referrer_id")
SOURCES: list[list[Join]] = [
    [("o", "orders", None)],
    [("o", "orders", None)],
    [("c", "customers", None)],
    [("o", "orders", None), CUSTOMER],
    [("o", "orders", None), CUSTOMER],
    [("o", "orders", None), PRODUCT],
    [("c", "customers", None), ("p", "products", "c.id")],
]
FURTHER_SOURCES: list[list[Join]] = [
    [("o", "orders", None), CUSTOMER, PRODUCT],
    [("o", "orders", None), PRODUCT, CUSTOMER, REFERRER],
    [("o", "orders", None), CUSTOMER, REFERRER],
    [("c", "customers", None), REFERRER],
]


@dataclass
class Report:
    name: str
    keys: list[str] = field(default_factory=list)
    # A stream's sink only inserts.
    is_stream: bool = False
    has_sink: bool = True
    # The tables and columns that it reads. A whole table has the column None.
    reads: set[tuple[str, str | None]] = field(default_factory=set)
    is_windowed: bool = False
    # For each result that may leave its type, the least magnitude that does.
    overflows: dict[str, int] = field(default_factory=dict)
    # The sink's table exists, and has an integer column for this decimal.
    rounded: str | None = None
    # The statements for our server, and the query for the database.
    statements: list[str] = field(default_factory=list)
    query: str = ""


class Reports:
    def __init__(self, shop: Shop, prefix: str, is_avro: bool, has_struct_keys: bool, infers_columns: bool) -> None:
        self.shop, self.chance = shop, shop.chance
        self.dialect = Dialect(shop.is_postgres, infers_columns)
        self.prefix, self.is_avro, self.has_struct_keys = prefix, is_avro, has_struct_keys
        # The name in SQL of each version of a table.
        self.declared: dict[tuple[str, ...], str] = {}
        self.aliases: dict[str, Table] = {}
        self.report = Report("")
        # Such a report uses only what ksqlDB has too.
        self.is_basic = False

    def begin(self) -> Report:
        self.report, self.aliases = Report(f"{self.prefix}_report_{next(self.shop.numbers)}"), {}
        self.is_basic = self.chance.random() < 0.3
        return self.report

    def draw(self) -> Report:
        report, chance = self.begin(), self.chance
        source = self.source(chance.choice(SOURCES + ([] if self.is_basic else FURTHER_SOURCES)), ["JOIN", "LEFT JOIN"])
        conditions = [self.condition()] if chance.random() < 0.4 else []
        shape = chance.choice(["rows", "rows", "groups", "groups", "groups", *([] if self.is_basic else ["total"])])
        tail = both("")
        if shape == "rows":
            report.keys = ["id"]
            keys = [self.primary_key(next(iter(self.aliases)))]
            values = [self.expression() for _ in range(4)]
        else:
            drawn = dict(self.group_key() for _ in range(chance.choice([1, 1, 2]))) if shape == "groups" else {}
            report.has_sink = not (self.dialect.keeps_null_group(len(drawn)) and chance.random() < 0.4)
            keys = []
            for key, instead in drawn.items():
                if report.has_sink and instead and chance.random() < 0.7:
                    key = both(f"COALESCE({{}}, {instead})", key)
                elif report.has_sink:
                    conditions.append(both("{} IS NOT NULL", key))
                keys.append(key)
            report.keys = [f"g{it}" for it in range(len(keys))]
            values = list(dict.fromkeys(self.aggregate() for _ in range(4)))
            if keys:
                tail = both(" GROUP BY {}", listed([both(it) for it in report.keys] if self.is_extended(0.4) else keys))
                if chance.random() < 0.2:
                    tail = both("{} HAVING COUNT(*) > 1", tail)
        named = [*zip(report.keys, keys), *((f"v{place}", it) for place, it in enumerate(values))]
        named += self.large(is_grouped=shape != "rows")
        where = both(" WHERE {}", listed(conditions, " AND ")) if conditions else both("")
        self.finish("TABLE", both("SELECT {} FROM {}{}{}", listed([both("{} AS " + name, it) for name, it in named]), source, where, tail))
        return report

    def large(self, is_grouped: bool) -> list[tuple[str, Text]]:
        """A result that may leave its type, if the tables have a column for that."""
        if not (found := self.find(("int", "decimal"), overflows=True)):
            return []
        value, column = found
        self.report.overflows["large"] = 2**31 if column.kind == "int" else 10**(column.size - column.scale)
        return [("large", both("SUM({})", value) if is_grouped else self.dialect.product(value, 1000))]

    def inner_join(self) -> Report:
        """No filter or group hides a row that the join should have removed."""
        report = self.begin()
        report.keys, self.is_basic = ["id"], True
        source = self.source([("o", "orders", None), CUSTOMER], ["JOIN"])
        named = [("id", self.primary_key("o")), ("v0", both("o.revision")), ("v1", self.expression()), *self.large(is_grouped=False)]
        self.finish("TABLE", both("SELECT {} FROM {}", listed([both("{} AS " + name, it) for name, it in named]), source))
        return report

    def fractions(self) -> Report:
        report = self.begin()
        source = self.source([("p", "products", None)], [])
        report.keys, report.rounded = ["id"], "v0"
        value = self.column(("decimal",)) or both("(p.revision * 0.5)")
        self.finish("TABLE", both("SELECT {} AS id, {} AS v0 FROM {}", self.primary_key("p"), value, source))
        return report

    def windows(self) -> Report:
        """A source repeats records after a kill, which changes neither MIN nor MAX."""
        report = self.begin()
        report.keys, report.is_windowed = ["g0", "since"], True
        name, values = self.declare(self.shop.tables["visits"], "STREAM", ", timestamp='seen_ms'"), "MIN(id) AS v0, MAX(seen_ms) AS v1"
        ours = f"page, AS_VALUE(page) AS g0, WINDOWSTART AS since, {values} FROM {name} WINDOW TUMBLING (SIZE 1 HOUR, GRACE PERIOD 1 DAY) GROUP BY page"
        theirs = f"page AS g0, seen_ms - MOD(seen_ms, {HOUR_MS}) AS since, {values} FROM visits GROUP BY g0, since"
        self.finish("TABLE", both("SELECT {}", Text(ours, theirs)), EARLIEST)
        return report

    def stream(self) -> Report:
        """Each visit becomes a row of the sink. Its transactions are so long that a kill aborts one."""
        report, visits = self.begin(), self.shop.tables["visits"]
        report.keys, report.is_stream, self.aliases = ["id"], True, {"v": visits}
        name, columns = self.declare(visits, "STREAM"), listed([both(f"{{}} AS v{it}", self.expression()) for it in range(3)])
        self.finish("STREAM", both("SELECT {}, {} FROM {} v", Text("v.rowkey, v.id", "v.id"), columns, Text(name, "visits")),
                    f"{EARLIEST}SET 'commit.interval.ms' = '2000'; ")
        return report

    def is_extended(self, probability: float) -> bool:
        return not self.is_basic and self.chance.random() < probability

    def finish(self, kind: str, select: Text, start: str = "") -> None:
        """The JDBC sink needs schemas, so the results are in Avro."""
        self.report.statements.append(f"{start}CREATE {kind} {self.report.name} WITH (format='avro') AS {select.ours};")
        self.report.query = select.theirs

    def declare(self, table: Table, kind: str = "TABLE", more: str = "") -> str:
        """After a migration, new reports read the topic under a new name. `{topic}` stands for the start of its name."""
        table.is_read = True
        self.report.reads.add((table.name, None))
        columns = ", ".join(f"{it.name} {self.dialect.type(it)}" for it in table.columns if it.is_complete)
        if (table.name, columns, more) not in self.declared:
            name = self.declared[table.name, columns, more] = f"{self.prefix}_{table.name}_{next(self.shop.numbers)}"
            key = self.dialect.type(table.columns[0])
            key = f"rowkey {f'STRUCT<id {key}>' if self.has_struct_keys else key} {'PRIMARY KEY' if kind == 'TABLE' else 'KEY'}"
            layout, form = "" if self.dialect.infers_columns else f" ({key}, {columns})", "avro" if self.is_avro else "json"
            self.report.statements.append(f"CREATE {kind} {name}{layout} WITH (kafka_topic='{{topic}}{table.name}', format='{form}'{more});")
        return self.declared[table.name, columns, more]

    def source(self, steps: list[Join], kinds: list[str]) -> Text:
        text = both("")
        for alias, name, reference in steps:
            table = self.aliases[alias] = self.shop.tables[name]
            named = Text(f"{self.declare(table)} {alias}", f"{name} {alias}")
            if not reference:
                text = named
                continue
            left, right = self.primary_key("c") if reference == "c.id" else both(reference), self.primary_key(alias)
            if self.has_struct_keys and reference != "c.id":
                is_same_type = table.columns[0].kind == next(it.kind for it in self.aliases[reference[0]].columns if it.name == reference[2:])
                if is_same_type and not self.is_extended(0.7):
                    left = Text(f"STRUCT(id := {reference})", reference)
                else:
                    right = Text(f"{alias}.rowkey->id", right.theirs)
            elif self.has_struct_keys and table.columns[0].kind != self.aliases["c"].columns[0].kind:
                left, right = (Text(f"{it.ours}->id", it.theirs) for it in (left, right))
            text = both(f"{{}} {self.chance.choice(kinds)} {{}} ON {{}} = {{}}", text, named, left, right)
        return text

    def primary_key(self, alias: str) -> Text:
        return Text(f"{alias}.rowkey", f"{alias}.id")

    def find(self, kinds: tuple[str, ...], overflows: bool = False) -> tuple[Text, Column] | None:
        found = [(alias, table, it) for alias, table in self.aliases.items() for it in table.columns[2:]
                 if it.kind in kinds and it.is_complete and it.overflows == overflows]
        if not found:
            return None
        alias, table, column = self.chance.choice(found)
        column.is_used = True
        self.report.reads.add((table.name, column.name))
        return self.dialect.column(f"{alias}.{column.name}", column), column

    def column(self, kinds: tuple[str, ...], overflows: bool = False) -> Text | None:
        found = self.find(kinds, overflows)
        return found and found[0]

    def number(self, kinds: tuple[str, ...] = NUMBERS) -> Text:
        return self.column(kinds) or both(f"{next(iter(self.aliases))}.revision")

    def condition(self, depth: int = 0) -> Text:
        chance, dialect = self.chance, self.dialect
        value, column = self.find(ORDERED) or (self.number(), Column("", "int"))
        low, high = (dialect.literal(column, column.literal(chance)) for _ in range(2))
        match chance.randrange(9 if depth == 0 else 6):
            case 0:
                return both(f"{{}} IS {chance.choice(['', 'NOT '])}NULL", value)
            case 1 if column.kind in NUMBERS:
                return both("{} BETWEEN 0 AND 50", value)
            case 2 if column.kind in ("text", *INTEGERS):
                return both("{} IN ({}, {})", value, low, high)
            case 3 if text := self.column(("text",)):
                return both("({} LIKE '%a%')", text)
            case 6 | 7:
                return both(f"({{}} {chance.choice(['AND', 'OR', 'OR'])} {{}})", self.condition(1), self.condition(1))
            case 8:
                return both("NOT ({})", self.condition(1))
        return both(f"{{}} {chance.choice(['<', '<=', '<>', '>', '>='])} {{}}", value, low)

    def arithmetic(self) -> Text:
        match self.chance.randrange(9):
            case 0:
                return both(f"({{}} {self.chance.choice('+-')} {{}})", self.number(), self.number())
            case 1:
                return both("({} * 3 - 1)", self.number())
            case 2 if price := self.column(("decimal",)):
                return both("({} * {})", price, self.number(("int",)))
            case 3:
                return both("COALESCE({}, 0)", self.number())
            case 4:
                return both("CASE WHEN {} THEN {} ELSE 0 END", self.condition(1), self.number())
            case 5:
                return self.chance.choice([both("ABS({})", self.number()), self.dialect.quotient(self.number(INTEGERS), 4)])
        return self.number()

    def derived(self) -> tuple[Text, str | None]:
        """A function with few different results, and a constant of its type, unless that is a time."""
        chance, dialect = self.chance, self.dialect
        match chance.randrange(3 if self.is_basic else 0, 6):
            case 0 if text := self.column(("text",)):
                return chance.choice([(both("LOWER({})", text), "'?'"), (both("UPPER({})", text), "'?'"), (dialect.length(text), "-1")])
            case 1 if time := self.column((*TIMESTAMPS, "date")):
                return both(f"EXTRACT({chance.choice(['YEAR', 'MONTH', 'DAY'])} FROM {{}})", time), "0"
            case 2 if time := self.column(TIMESTAMPS):
                return dialect.date_trunc(chance.choice(["year", "month", "day", "hour"]), time), None
            case 3 if time := self.column(TIMESTAMPS):
                return both("CAST({} AS DATE)", time), None
            case 4 if not self.is_basic:
                return both("MOD({}, 3)", self.number(INTEGERS)), "9"
        return both("CASE WHEN {} THEN 'yes' ELSE 'no' END", self.condition(1)), None

    def expression(self) -> Text:
        match self.chance.randrange(7):
            case 0 | 1:
                return self.arithmetic()
            case 2:
                return self.derived()[0]
            case 3 if not self.is_basic and (time := self.column(TIMESTAMPS)):
                return both(f"({{}} {self.chance.choice('+-')} INTERVAL '3' {self.chance.choice(['MONTH', 'DAY', 'HOUR'])})", time)
        return self.column((*ORDERED, "boolean")) or self.number()

    def group_key(self) -> tuple[Text, str | None]:
        if self.chance.random() < 0.5 and (found := self.find(("text", "date", "decimal", *INTEGERS))):
            return found[0], {"text": "'?'", "date": None}.get(found[1].kind, "0")
        return self.derived()

    def aggregate(self) -> Text:
        chance = self.chance
        condition = self.condition(1) if self.is_extended(0.25) else None
        match name := chance.choice(["COUNT(*)", "COUNT", "SUM", "SUM", "AVG", *([] if self.is_basic else ["MIN", "MAX", "COUNT DISTINCT"])]):
            case "COUNT(*)":
                return self.dialect.aggregate("COUNT", None, condition)
            case "SUM" | "AVG":
                return self.dialect.aggregate(name, self.arithmetic(), condition)
        return self.dialect.aggregate(name, self.column(ORDERED) or self.number(), condition)

"""Draws a shop's tables, and the statements that change their rows."""
import itertools
import random
import time
from dataclasses import dataclass, field

# The letters with a case are ASCII, because PostgreSQL's locale is C.
TEXTS = ["ada", "Ada", "bo", "BO", "", "o''hara", "a b", "€5", "日本"]
DAYS = ["1969-12-31", "1999-12-31", "2024-02-29", "2024-03-01", "2024-03-31", "2031-07-04"]
CLOCKS = ["00:00:00", "09:30:15", "09:59:59", "23:59:59"]
FRACTIONS = ["", ".5", ".123", ".999", ".000001", ".123456", ".999999"]
HOUR_MS = 3_600_000
# An instant has a time zone.
KINDS = ["int", "bigint", "decimal", "double", "boolean", "text", "date", "time", "timestamp", "instant"]


@dataclass
class Column:
    name: str
    kind: str
    # The digits after the point, of a decimal or of a second.
    scale: int = 0
    # The precision of a decimal, or the length of a text. A text of size 0 has no limit.
    size: int = 0
    is_nullable: bool = True
    default: str | None = None
    # The largest whole number, and the digits after the point, that its values use.
    limit: int = 100
    digits: int = 0
    # Its values are so large that their sum or product leaves the type.
    overflows: bool = False
    # Its whole numbers lie around this one.
    base: int = 0
    # The table that a foreign key refers to.
    parent: str | None = None
    # A report reads it, so it must keep its name.
    is_used: bool = False
    # The topic has the value of each row under this name.
    is_complete: bool = True

    def type(self, is_postgres: bool) -> str:
        match self.kind:
            case "decimal":
                return f"decimal({self.size}, {self.scale})"
            case "text":
                return f"varchar({self.size})" if self.size else "text"
            case "double":
                return "double precision"
            case "time":
                return f"time({self.scale})"
            case "timestamp":
                return f"{'timestamp' if is_postgres else 'datetime'}({self.scale})"
            case "instant":
                return f"{'timestamptz' if is_postgres else 'timestamp'}({self.scale})"
        return self.kind

    def definition(self, is_postgres: bool) -> str:
        default = "" if self.default is None else f" DEFAULT {self.default}"
        return f"{self.name} {self.type(is_postgres)} {'NULL' if self.is_nullable else 'NOT NULL'}{default}"

    def literal(self, chance: random.Random) -> str:
        """A value that is not NULL. Values repeat, so that groups have several rows."""
        whole = chance.choice([0, 1, 2, 7, -3, self.limit, chance.randint(-self.limit // 5, self.limit)])
        # SQL's TIME has no microseconds.
        clock = chance.choice(CLOCKS) + chance.choice(FRACTIONS)[:1 + min(self.scale, 3 if self.kind == "time" else 6)].rstrip(".")
        match self.kind:
            case "decimal":
                return f"{whole}.{chance.choice([0, 5, 10**self.digits - 1, chance.randrange(10**self.digits)]):0{self.digits}}"
            case "double":
                return str(whole / 4)
            case "boolean":
                return chance.choice(["TRUE", "FALSE"])
            case "text":
                return f"'{chance.choice(TEXTS) * (4 if self.size > 20 and chance.random() < 0.3 else 1)}'"
            case "date":
                return f"'{chance.choice(DAYS)}'"
            case "time":
                return f"'{clock}'"
            case "timestamp":
                return f"'{chance.choice(DAYS)} {clock}'"
            case "instant":
                # MySQL has none before 1970.
                return f"'{chance.choice(DAYS[1:])} {clock}'"
        return str(self.base + whole)


@dataclass
class Table:
    """Its first column is the primary key `id`. `revision` lets an update change any row."""

    name: str
    rows_count: int
    columns: list[Column]
    # The keys that probably exist. A constraint may have rejected a change, or cascaded it.
    keys: list[int] = field(default_factory=list)
    # A report reads it, so its values must fit the types that SQL knows.
    is_read: bool = False

    def values(self) -> list[Column]:
        return [it for it in self.columns[2:] if not it.parent]

    def foreign_keys(self) -> list[Column]:
        return [it for it in self.columns if it.parent]


class Shop:
    """Orders refer to customers and products, and customers to each other. Visits are only inserted."""

    def __init__(self, chance: random.Random, is_postgres: bool) -> None:
        self.chance, self.is_postgres, self.numbers = chance, is_postgres, itertools.count(1)
        self.tables: dict[str, Table] = {}
        self.add_table("customers", 10, {"referrer_id": "customers"})
        self.add_table("products", 6, {})
        self.add_table("orders", 24, {"customer_id": "customers", "product_id": "products"})
        self.add_table("visits", 3, {})
        # The time of a visit becomes a record's timestamp, so it must be within the topic's retention.
        yesterday_ms = (int(time.time()) // 3600 - 24) * HOUR_MS
        self.tables["visits"].columns += [Column("page", "int", is_nullable=False, limit=2),
                                          Column("seen_ms", "bigint", is_nullable=False, limit=5 * HOUR_MS, base=yesterday_ms)]
        self.changing = [self.tables[name] for name in ("customers", "products", "orders")]
        # The action of each foreign key that has a constraint. MySQL's binlog lacks what other actions change.
        actions = [None, None, "RESTRICT", *(["CASCADE", "SET NULL"] if is_postgres else [])]
        self.actions = {key.name: chance.choice(actions) for table in self.changing for key in table.foreign_keys()}

    def add_table(self, name: str, rows_count: int, parents: dict[str, str]) -> None:
        kinds = ["int", "decimal", "text", self.chance.choice(["timestamp", "instant"]), *self.chance.sample(KINDS, 2)]
        columns = [Column("id", "int", is_nullable=False), Column("revision", "int", is_nullable=False, default="0")]
        columns += [Column(key, "int", parent=parent) for key, parent in parents.items()]
        self.tables[name] = Table(name, rows_count, columns + [self.column(kind) for kind in kinds])

    def column(self, kind: str) -> Column:
        chance = self.chance
        column = Column(f"{kind}_{next(self.numbers)}", kind, is_nullable=chance.random() < 0.7)
        if kind == "decimal":
            column.size, column.scale = 12, chance.choice([2, 3])
            column.digits = column.scale
        elif kind == "text":
            column.size = chance.choice([0, 20])
        elif kind == "bigint":
            column.limit = 10**12
        elif kind in ("time", "timestamp", "instant"):
            column.scale = chance.choice([0, 3, 6, 6])
        # MySQL's `text` takes no default.
        if chance.random() < 0.5 and column.type(self.is_postgres) != "text":
            is_now = kind in ("timestamp", "instant") and chance.random() < 0.5
            column.default = f"CURRENT_TIMESTAMP({column.scale})" if is_now else column.literal(chance)
        return column

    def create(self, key_option: str) -> list[str]:
        """`key_option` follows the primary key of the orders."""
        statements = ["CREATE TABLE marks (id int PRIMARY KEY, mark varchar(20))"]
        for table in self.tables.values():
            columns = ", ".join(it.definition(self.is_postgres) for it in table.columns)
            statements.append(f"CREATE TABLE {table.name} ({columns}, PRIMARY KEY (id){key_option if table.name == 'orders' else ''})")
            statements += [self.constraint(table, key) for key in table.foreign_keys() if self.actions[key.name]]
        return statements

    def constraint(self, table: Table, key: Column) -> str:
        action = self.actions[key.name]
        return (f"ALTER TABLE {table.name} ADD CONSTRAINT {key.name}_fk FOREIGN KEY ({key.name}) REFERENCES {key.parent} (id) "
                f"ON DELETE {action} ON UPDATE {action}")

    def fill(self) -> list[str]:
        return [it for table in self.tables.values() for it in [self.first_row(table), *(self.insert(table) for _ in range(table.rows_count))]]

    def key(self, table: Table) -> int:
        return self.chance.choice(table.keys or [1])

    def free_key(self, table: Table) -> int:
        """Keys are used again, so a foreign key without a partner can get one."""
        free = [it for it in range(1, len(table.keys) + 6) if it not in table.keys]
        key = self.chance.choice(free)
        if table.columns[0].limit > 2**31 and self.chance.random() < 0.3:
            key += 2**32
        table.keys.append(key)
        return key

    def value(self, column: Column) -> str:
        draw = self.chance.random()
        if column.is_nullable and draw < 0.2:
            return "NULL"
        if column.parent:
            return str(self.key(self.tables[column.parent]) if draw < 0.9 else self.chance.randint(1, 15))
        return "DEFAULT" if column.default is not None and draw > 0.85 else column.literal(self.chance)

    def insert(self, table: Table, key: int | None = None) -> str:
        values = ", ".join(self.value(it) for it in table.columns[2:])
        return f"INSERT INTO {table.name} VALUES ({key or self.free_key(table)}, 0, {values})"

    def first_row(self, table: Table) -> str:
        """An insert that no constraint rejects. It brings the table's current schema to the topic."""
        table.keys.append(key := 1000 * next(self.numbers))
        return self.insert_without_parents(table, key)

    def insert_without_parents(self, table: Table, key: int) -> str:
        values = ", ".join("NULL" if it.parent else self.value(it) for it in table.columns[2:])
        return f"INSERT INTO {table.name} VALUES ({key}, 0, {values})"

    def update(self, table: Table, where: str, *settings: str) -> str:
        settings = settings or tuple(f"{it.name} = {self.value(it)}" for it in self.chance.sample(table.columns[2:], 2))
        return f"UPDATE {table.name} SET revision = revision + 1, {', '.join(settings)} WHERE {where}"

    def delete(self, table: Table, key: int) -> str:
        table.keys = [it for it in table.keys if it != key]
        return f"DELETE FROM {table.name} WHERE id = {key}"

    def changes(self, count: int) -> list[str]:
        return [statement for _ in range(count) for statement in self.change()]

    def orphans(self) -> list[str]:
        """Orders lose their customer in three ways, and change again while a join still waits for the first answer."""
        customers, orders = self.tables["customers"], self.tables["orders"]
        customer, order, some = self.key(customers), self.key(orders), f"MOD(id, 6) = {self.chance.randrange(6)}"
        again = "UPDATE orders SET revision = revision + 1 WHERE "
        return [self.delete(customers, customer), f"{again}customer_id = {customer}",
                self.update(orders, some, "customer_id = NULL"), again + some,
                f"DELETE FROM orders WHERE id = {order}", self.insert_without_parents(orders, order)]

    def change(self) -> list[str]:
        """One change, or a few that are in flight together."""
        chance = self.chance
        table, child = chance.choice(self.changing), self.tables[chance.choice(["orders", "orders", "customers"])]
        foreign = chance.choice(child.foreign_keys())
        parent = self.tables[foreign.parent]
        key, child_key, parent_key = self.key(table), self.key(child), self.key(parent)
        row, child_row = f"id = {key}", f"id = {child_key}"
        match chance.randrange(14):
            case 0 | 1 | 2:
                return [self.insert(min(table, parent, key=lambda it: len(it.keys) / it.rows_count))]
            case 3:
                return [self.insert(self.tables["visits"]), self.insert(self.tables["orders"])]
            case 4:
                return [self.delete(table, key)]
            case 5:
                table.keys = [it for it in table.keys if it != key]
                return [self.update(table, row, f"id = {self.free_key(table)}")]
            case 6:
                return [self.delete(parent, parent_key), self.update(child, f"{foreign.name} = {parent_key}")]
            case 7:
                return [self.update(child, child_row, f"{foreign.name} = NULL"), self.update(child, child_row)]
            case 8:
                return [f"DELETE FROM {table.name} WHERE {row}", self.insert(table, key)]
            case 9:
                return [self.update(child, child_row, f"{foreign.name} = {self.value(foreign)}") for _ in range(3)]
            case 10:
                return [self.update(table, row) for _ in range(6)]
            case 11:
                return [self.update(table, f"MOD(id, 4) = {key % 4}")]
        return [self.update(table, row)]

"""The shop's tables for query trees. They have few rows and few values, and their names start with the seed's."""
import random
from dataclasses import dataclass

from pipelines.semantics import Dialect
from pipelines.tables import Column, Shop, Table
from pipelines.trees import VALUES, Field, Query

# A power of two, so that the database's sums do not depend on the order of the rows.
HUGE = str(2.0**126)


@dataclass
class SmallColumn(Column):
    # A type that replaces the usual one of its kind.
    spelling: str = ""
    # Values that it has now and then.
    rare: tuple[str, ...] = ()

    def type(self, is_postgres: bool) -> str:
        return self.spelling or super().type(is_postgres)

    def tree_kind(self) -> str:
        return {"bigint": "int", "instant": "timestamp"}.get(self.kind, self.kind)

    def literal(self, chance: random.Random) -> str:
        return chance.choice(self.rare if self.rare and chance.random() < 0.2 else VALUES[self.tree_kind()])


class SmallShop(Shop):
    """`declaration` says how SQL learns the tables: from the `connector`, from the `registry`, or by a column list with a `struct` or `plain` key."""

    def __init__(self, chance: random.Random, is_postgres: bool, prefix: str, declaration: str) -> None:
        self.prefix, self.declaration = prefix, declaration
        # Only the connector knows that a text is a char(n). For other declarations, the source must remove the padding.
        self.has_padding = chance.random() < (0.7 if declaration == "connector" else 0.25)
        self.char_mode = "padded" if declaration == "connector" and chance.random() < 0.8 else "trimmed"
        super().__init__(chance, is_postgres)
        self.keys = {it.name: it.columns[:1] for it in self.changing}
        if declaration != "plain" and chance.random() < 0.5:
            products = self.tables["products"]
            products.columns[2].is_nullable = False
            self.keys[products.name].append(products.columns[2])

    def add_table(self, name: str, rows_count: int, parents: dict[str, str]) -> None:
        chance = self.chance
        has_any_precision = self.is_postgres and self.declaration == "connector" and chance.random() < 0.15
        values = [SmallColumn("qty", "int"), SmallColumn("label", "text", size=20),
                  SmallColumn("price", "decimal", chance.choice([2, 3]), 12, spelling="numeric" if has_any_precision else ""),
                  SmallColumn("due", "date"), SmallColumn("paid", chance.choice(["timestamp", "instant"]), chance.choice([3, 6]))]
        values += chance.sample([SmallColumn("big", "bigint", rare=(str(2**33),)), SmallColumn("weight", "double", rare=(HUGE,)),
                                 SmallColumn("active", "boolean" if self.is_postgres else "int")], 2)
        if self.has_padding:
            values.append(SmallColumn("code", "text", spelling=f"char({chance.choice([3, 6])})"))
        if name == "orders":
            values.append(SmallColumn("reading", "double", rare=(HUGE, *(("'NaN'", "'Infinity'", "'-Infinity'") if self.is_postgres else ()))))
        for column in values:
            column.is_nullable = chance.random() < 0.8
        columns = [SmallColumn("id", chance.choice(["int", "int", "bigint"]), is_nullable=False), SmallColumn("revision", "int", is_nullable=False)]
        columns += [SmallColumn(key, "int", parent=parent) for key, parent in parents.items()]
        self.tables[name] = Table(f"{self.prefix}_{name}", {"customers": 6, "products": 4}.get(name, 9), columns + values)

    def definitions(self, is_postgres: bool) -> list[str]:
        collation = "" if is_postgres else " COLLATE utf8mb4_bin"
        return [f"CREATE TABLE {self.prefix}_marks (id int PRIMARY KEY, mark varchar(20))",
                *(f"CREATE TABLE {table.name} ({', '.join(it.definition(is_postgres) for it in table.columns)}, "
                  f"PRIMARY KEY ({', '.join(it.name for it in self.keys[table.name])})){collation}" for table in self.changing)]

    def fill(self) -> list[str]:
        """Some inserts repeat an id, which only a key of two columns allows."""
        statements = [self.insert(table) for table in self.changing for _ in range(table.rows_count)]
        return statements + [self.insert(table, self.key(table)) for table in self.changing for _ in range(2)]

    def changes(self, count: int) -> list[str]:
        return [it for it in super().changes(count) if self.tables["visits"].name not in it]

    def recovery(self) -> list[str]:
        """Most readings that are huge or not finite leave, by an update or a delete."""
        orders = self.tables["orders"]
        return [self.update(orders, "ABS(reading) > 1000 AND MOD(id, 2) = 0", "reading = 1.5"),
                f"DELETE FROM {orders.name} WHERE ABS(reading) > 1000 AND MOD(id, 8) <> 1"]

    def relations(self) -> list[Query]:
        def kind(column: SmallColumn) -> str:
            is_inferred = self.declaration == "registry" and column.tree_kind() in ("date", "timestamp")
            return "reading" if column.name == "reading" else "inferred time" if is_inferred else column.tree_kind()

        # With a struct as its key, a table has one more column in SQL.
        return [Query(table.name, [Field(it.name, kind(it)) for it in table.columns],
                      self.declaration in ("connector", "plain") and table is not self.tables["orders"]) for table in self.changing]

    def layout(self, table: Table) -> str:
        """The column list of CREATE TABLE."""
        dialect = Dialect(self.is_postgres, infers_columns=False)
        key, columns = (", ".join(f"{it.name} {dialect.type(it)}" for it in part) for part in (self.keys[table.name], table.columns))
        return {"registry": "", "struct": f" (k STRUCT<{key}> PRIMARY KEY, {columns})",
                "plain": f" ({columns.replace(',', ' PRIMARY KEY,', 1)})"}[self.declaration]

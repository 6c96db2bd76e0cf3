"""Draws migrations, and the changes that a source may be unable to deliver."""
import re
from collections.abc import Callable
from typing import NamedTuple

from pipelines.tables import KINDS, Column, Shop, Table


class Loss(NamedTuple):
    """A change of the orders that a source may be unable to deliver. If it does not, a warning must name the table."""

    # The warning has these words.
    cause: str
    # Before the change, this query gives the keys of the rows that may then differ.
    keys: str = "SELECT id FROM orders"
    # Only this column may differ.
    column: str | None = None
    # The copy cannot take the records with the new key.
    changes_key: bool = False

    def is_named_in(self, warning: str) -> bool:
        """A warning that names another table too is no excuse."""
        return self.cause in warning and set(re.findall(r"(?:public|_shop)\.(\w+)", warning)) == {"orders"}


class Migration(NamedTuple):
    title: str
    statements: list[str]
    loss: Loss | None = None
    # The registry's default level may reject the new schema.
    is_incompatible: bool = False


Kind = Callable[[Shop, Table], Migration | None]


def migration(shop: Shop, wanted: Kind | None = None) -> Migration:
    kinds: list[Kind] = [add, add_with_default, drop, rename, relax, tighten, widen, widen, widen_key]
    while True:
        kind, wanted = wanted or shop.chance.choice(kinds), None
        if found := kind(shop, shop.chance.choice(shop.changing)):
            return found._replace(statements=found.statements + [shop.first_row(it) for it in shop.changing])


def pick(shop: Shop, columns: list[Column]) -> Column | None:
    return shop.chance.choice(columns) if columns else None


def alter(shop: Shop, table: Table, column: Column, in_postgres: str) -> str:
    action = f"ALTER {column.name} {in_postgres}" if shop.is_postgres else f"MODIFY {column.definition(False)}"
    return f"ALTER TABLE {table.name} {action}"


def add(shop: Shop, table: Table) -> Migration:
    column = shop.column(shop.chance.choice(KINDS))
    column.is_nullable, column.default = True, None
    place = len(table.columns) if shop.is_postgres else shop.chance.randint(2, len(table.columns))
    after = "" if shop.is_postgres else f" AFTER {table.columns[place - 1].name}"
    table.columns.insert(place, column)
    return Migration("add a column", [f"ALTER TABLE {table.name} ADD {column.definition(shop.is_postgres)}{after}"])


def add_with_default(shop: Shop, table: Table) -> Migration:
    """The old rows get the default, but the log has no change for them."""
    column = shop.column(shop.chance.choice([it for it in KINDS if it != "text"]))
    column.default = column.literal(shop.chance)
    table.columns.append(column)
    statement = f"ALTER TABLE {table.name} ADD {column.definition(shop.is_postgres)}"
    return Migration("add a column with a default", [statement])


def drop(shop: Shop, table: Table) -> Migration | None:
    unused = [it for it in table.values() if not it.is_used]
    if len(table.values()) < 5 or not (column := pick(shop, [it for it in unused if not it.is_nullable] or unused)):
        return None
    table.columns.remove(column)
    return Migration("drop a column", [f"ALTER TABLE {table.name} DROP {column.name}"])


def rename(shop: Shop, table: Table) -> Migration | None:
    """The update sends each row with the new name."""
    if not (column := pick(shop, [it for it in table.values() if not it.is_used and it.is_complete])):
        return None
    old, column.name, column.is_complete = column.name, f"{column.name}_renamed", False
    statements = [f"ALTER TABLE {table.name} RENAME COLUMN {old} TO {column.name}", f"UPDATE {table.name} SET revision = revision + 1"]
    return Migration("rename a column", statements, is_incompatible=not column.is_nullable)


def relax(shop: Shop, table: Table) -> Migration | None:
    if not (column := pick(shop, [it for it in table.values() if not it.is_nullable])):
        return None
    column.is_nullable = True
    statements = [alter(shop, table, column, "DROP NOT NULL"), shop.update(table, "MOD(id, 3) = 0", f"{column.name} = NULL")]
    return Migration("relax a column", statements)


def tighten(shop: Shop, table: Table) -> Migration | None:
    if not (column := pick(shop, [it for it in table.values() if it.is_nullable])):
        return None
    column.is_nullable = False
    fill = shop.update(table, f"{column.name} IS NULL", f"{column.name} = {column.literal(shop.chance)}")
    return Migration("require a column", [fill, alter(shop, table, column, "SET NOT NULL")], is_incompatible=True)


def widen(shop: Shop, table: Table) -> Migration | None:
    """A query keeps the types that its source had. So values grow only if no report reads the table yet."""
    if not (column := pick(shop, [it for it in table.values() if (it.kind == "int" or it.size) and not it.overflows])):
        return None
    if column.kind == "int":
        column.kind = "bigint"
    else:
        column.size += 4 if column.kind == "decimal" else 40
        column.scale += column.kind == "decimal"
    if not table.is_read:
        column.limit, column.digits = 10**10, column.scale
    statements = [alter(shop, table, column, f"TYPE {column.type(True)}"),
                  shop.update(table, "MOD(id, 2) = 0", f"{column.name} = {column.literal(shop.chance)}")]
    return Migration("widen a column", statements)


def widen_key(shop: Shop, table: Table) -> Migration | None:
    """The foreign keys follow. MySQL changes neither side while a constraint joins them.

    A key with a schema gets other bytes. If it got another partition too, a sink could read the older record last.
    """
    if table.columns[0].kind == "bigint":
        return None
    foreign = [(child, key) for child in shop.changing for key in child.foreign_keys() if key.parent == table.name]
    bound = [(child, key) for child, key in foreign if shop.actions[key.name]]
    statements = [f"ALTER TABLE {child.name} DROP {'CONSTRAINT' if shop.is_postgres else 'FOREIGN KEY'} {key.name}_fk" for child, key in bound]
    for owner, column in [(table, table.columns[0]), *foreign]:
        column.kind = "bigint"
        statements.append(alter(shop, owner, column, "TYPE bigint"))
    if not any(it.is_read for it in shop.changing):
        table.columns[0].limit = 2**33
    statements += [shop.constraint(child, key) for child, key in bound]
    return Migration("widen a key", [*statements, shop.update(table, "MOD(id, 3) > 0"), shop.delete(table, shop.key(table))])


class Undeliverable(NamedTuple):
    """A change of the orders. `setup` follows their creation."""

    change: Migration
    setup: tuple[str, ...] = ()
    key_option: str = ""


def undeliverable(shop: Shop) -> Undeliverable:
    """Call it before the tables are created."""
    match title := shop.chance.choice(["truncate", "extend the key", *(["TOAST", "shift keys"] if shop.is_postgres else ["cascade"] * 2)]):
        case "truncate":
            return Undeliverable(Migration(title, ["TRUNCATE orders"], Loss("TRUNCATE")))
        case "extend the key":
            old = "CONSTRAINT orders_pkey" if shop.is_postgres else "PRIMARY KEY"
            statement = f"ALTER TABLE orders DROP {old}, ADD PRIMARY KEY (id, revision)"
            return Undeliverable(Migration(title, [statement], Loss("former key", changes_key=True), is_incompatible=True))
        case "TOAST":
            shop.tables["orders"].columns.append(Column("body", "text", is_used=True))
            statements = ["UPDATE orders SET body = (SELECT string_agg(md5(n::text), '') FROM generate_series(1, 300) n) WHERE MOD(id, 5) = 0",
                          "UPDATE orders SET revision = revision + 1", "UPDATE orders SET id = id + 500 WHERE MOD(id, 10) = 0 AND id < 500"]
            keys = "SELECT id + n AS id FROM orders, (VALUES (0), (500)) moved (n) WHERE MOD(id, 5) = 0"
            return Undeliverable(Migration(title, statements, Loss("large value", keys, "body")))
        case "shift keys":
            change = Migration(title, ["UPDATE orders SET id = id + 1"], Loss("key of another", "SELECT id + 1 AS id FROM orders"))
            return Undeliverable(change, ("ALTER TABLE orders REPLICA IDENTITY FULL",), " DEFERRABLE")
    # The key exists only for one statement, so that no other change cascades.
    shop.actions["product_id"] = shop.chance.choice(["CASCADE", "SET NULL"])
    key = shop.constraint(shop.tables["orders"], Column("product_id", "int", parent="products"))
    shop.actions["product_id"] = None
    statements = ["SET foreign_key_checks = 0", key, "SET foreign_key_checks = 1", "DELETE FROM products WHERE MOD(id, 2) = 0",
                  "ALTER TABLE orders DROP FOREIGN KEY product_id_fk"]
    return Undeliverable(Migration(title, statements, Loss("CASCADE", "SELECT id FROM orders WHERE MOD(product_id, 2) = 0")))

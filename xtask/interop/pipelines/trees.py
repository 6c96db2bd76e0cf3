"""Draws query trees. The database and our server get the same text, so a tree for MySQL uses only what that dialect shares with ours."""
import itertools
import random
from typing import NamedTuple

# The values repeat across tables, so that joins find partners. No text ends in a space, because only padding may.
VALUES = {
    "int": ["0", "1", "1", "2", "2", "3", "5", "-1"],
    "decimal": ["0.0", "1.0", "1.5", "2.00", "2.25", "0.1", "-0.75", "3.0"],
    "double": ["0.0", "1.0", "1.5", "2.25", "-0.75", "30.0"],
    "mean": ["1.5"],
    "text": ["'a'", "'a'", "'ab'", "'ab'", "'B'", "'b'", "''", "'o''h'", "'é€'"],
    "date": ["'1999-12-31'", "'2024-02-29'", "'2024-03-01'", "'2031-07-04'"],
    "timestamp": ["'1999-12-31 23:59:59.999'", "'2024-02-29 00:00:00'", "'2024-03-01 00:00:00'", "'2024-03-01 09:30:15.5'", "'2031-07-04 12:00:00'"],
    "boolean": ["TRUE", "FALSE"],
}
# A mean has other last digits in the database, so a tree compares it only with exact numbers, and calculates nothing from it.
# A time from the registry may be a number for SQL, so a tree only compares it. A reading may be NaN, so a tree only sums it.
COMPARABLE = {"int": ["int"] * 8 + ["decimal", "double"], "decimal": ["decimal"] * 3 + ["int", "double"], "double": ["double", "int", "decimal"],
              "mean": ["int", "decimal"], "text": ["text"], "date": ["date", "date", "timestamp"], "timestamp": ["timestamp", "timestamp", "date"],
              "boolean": ["boolean"], "inferred time": ["inferred time"]}
KINDS = ["int"] * 5 + ["text"] * 3 + ["decimal"] * 2 + ["double", "date", "timestamp", "boolean"]
OPERATORS = ["=", "<>", "<>", "<", "<=", ">", ">="]


class Field(NamedTuple):
    """A column, or in a grouped query also an expression of GROUP BY or an aggregate."""

    text: str
    kind: str
    is_column: bool = True


Scope = list[Field]


class Query(NamedTuple):
    """A query, or the name of a table, a view or a WITH query. `has_star` says that `*` gives just these columns on both sides."""

    text: str
    columns: list[Field]
    has_star: bool = True


class Source(NamedTuple):
    """A part of FROM. `star` has the columns of `*`, if a tree may use it."""

    text: str
    scope: Scope
    star: list[Field] | None


class Trees:
    def __init__(self, chance: random.Random, tables: list[Query], is_postgres: bool, has_padding: bool) -> None:
        self.chance, self.tables, self.is_postgres, self.has_padding = chance, tables, is_postgres, has_padding
        self.numbers = itertools.count(1)
        # The views and WITH queries that are visible. A tree prefers them to tables.
        self.named: list[Query] = []
        # A tree nests no further once it has read so many tables. This limits its cost.
        self.reads_left = 0

    def draw(self, views: list[Query]) -> Query:
        self.named, self.reads_left = list(views), self.chance.choice([2, 2, 3, 3, 3, 4, 5])
        return self.query(None, 0)

    def sums(self, table: Query, is_flat: bool) -> Query:
        """Sums the readings. A flat query has no NULL group and no other construct in which ksqlDB differs, so it suits CREATE TABLE."""
        self.named, self.reads_left = [], 1
        source = self.aliased(table)
        reading = next(it.text for it in source.scope if it.kind == "reading")
        if not is_flat and self.often(0.5):
            source = self.join(source, 2)
        self.reads_left = 0
        key = self.column("int", source.scope)
        key, where = f"COALESCE({key}, 0)" if is_flat else key, self.comparison(source.scope, 9)
        columns = self.names(["int", "int", "reading", "reading"])
        values = ", ".join(f"{it} AS {name.text}" for it, name in zip([key, "COUNT(*)", f"SUM({reading})", f"AVG({reading})"], columns))
        return Query(f"SELECT {values} FROM {source.text} WHERE {self.chance.choice(['', 'NOT '])}({where}) GROUP BY {key}", columns)

    def often(self, probability: float) -> bool:
        return self.chance.random() < probability

    def names(self, kinds: list[str]) -> list[Field]:
        return [Field(f"c{next(self.numbers)}", it) for it in kinds]

    def kinds(self) -> list[str]:
        return [self.chance.choice(KINDS) for _ in range(self.chance.randint(1, 3))]

    # Queries.

    def query(self, kinds: list[str] | None, depth: int, may_limit: bool = True) -> Query:
        """An uncorrelated query. Without `kinds` it chooses its columns."""
        if self.reads_left > 1 and self.often(0.15):
            return self.with_query(kinds, depth, may_limit)
        query = self.set_operation(kinds or self.kinds(), depth) if self.reads_left > 1 and self.often(0.2) else self.select(kinds, depth)
        if may_limit and self.often(0.2):
            return self.top(query, f"{self.chance.choice([1, 2, 3, 3, 5, 8])}{self.chance.choice(['', '', ' OFFSET 1', ' OFFSET 3'])}")
        return query._replace(text=f"{query.text} ORDER BY 1") if may_limit and self.often(0.03) else query

    def with_query(self, kinds: list[str] | None, depth: int, may_limit: bool) -> Query:
        outer, parts = list(self.named), []
        for _ in range(self.chance.choice([1, 1, 2])):
            name, query = f"w{next(self.numbers)}", self.nested(None, depth)
            columns = self.names([it.kind for it in query.columns]) if self.often(0.3) else None
            parts.append(f"{name}{f' ({listed(columns)})' if columns else ''} AS ({query.text})")
            self.named.append(Query(name, columns or query.columns))
        self.reads_left += 1
        body = self.select(kinds, depth)
        body = self.top(body, "4") if may_limit and self.often(0.2) else body
        self.named = outer
        return body._replace(text=f"WITH {', '.join(parts)} {body.text}")

    def nested(self, kinds: list[str] | None, depth: int, may_limit: bool = True) -> Query:
        """It leaves some reads to the rest of the tree."""
        kept = self.chance.randint(0, max(self.reads_left - 1, 0))
        self.reads_left -= kept
        query = self.query(kinds, depth + 1, may_limit)
        self.reads_left += kept
        return query

    def set_operation(self, kinds: list[str], depth: int) -> Query:
        def operand(kinds: list[str]) -> Query:
            if self.often(0.2):
                query = self.nested(kinds, depth)
                return query._replace(text=f"SELECT * FROM ({query.text}) t{next(self.numbers)}" if not self.is_postgres else f"({query.text})")
            return self.select(kinds, depth + 1)

        self.reads_left -= 1
        text, columns, _ = operand(kinds)
        self.reads_left += 1
        for _ in range(2 if self.reads_left > 1 and self.often(0.4) else 1):
            operator = self.chance.choice(["UNION", "UNION ALL", "UNION ALL", "INTERSECT", "EXCEPT"])
            text += f" {operator} {operand(['int' if it == 'decimal' and self.often(0.3) else it for it in kinds]).text}"
        return Query(text, columns)

    def top(self, query: Query, limit: str) -> Query:
        """The order has all columns, so only equal rows tie."""
        places = self.chance.sample(range(len(query.columns)), len(query.columns))
        if self.is_postgres and self.often(0.8):
            order = [self.chance.choice([str(it + 1), query.columns[it].text]) + self.chance.choice(["", " ASC", " DESC", " DESC"])
                     + self.chance.choice(["", "", " NULLS FIRST", " NULLS LAST"]) for it in places]
            return query._replace(text=f"{query.text} ORDER BY {', '.join(order)} LIMIT {limit}")
        # MySQL sorts NULL first, and has no NULLS LAST.
        source = self.aliased(query._replace(text=f"({query.text})"))
        order = [f"{source.scope[it].text} IS NULL, {source.scope[it].text}{self.chance.choice(['', ' DESC'])}" for it in places]
        return query._replace(text=f"SELECT {listed(source.scope)} FROM {source.text} ORDER BY {', '.join(order)} LIMIT {limit}")

    def select(self, kinds: list[str] | None, depth: int, outer: Scope | None = None, shape: str | None = None) -> Query:
        """`outer` has the columns of the enclosing query that its WHERE may read."""
        chance = self.chance
        shape = shape or chance.choice(["rows"] * 5 + ["distinct"] + ["groups"] * 3 + ["total"])
        source, conditions = self.source(depth)
        scope = source.scope
        if outer:
            conditions += self.correlation(scope, outer, has_only_equalities=shape in ("groups", "total"))
        if self.reads_left > 0 and self.often(0.6):
            conditions.append(self.around(self.subquery_condition(scope, depth), scope))
        if self.often(0.35):
            conditions.append(self.condition(scope, depth))
        chance.shuffle(conditions)
        tail = f"FROM {source.text}{' WHERE ' if conditions else ''}{' AND '.join(conditions)}"
        if shape in ("groups", "total"):
            return self.grouped(kinds, scope, tail, depth, has_keys=shape == "groups")
        start = "SELECT DISTINCT" if shape == "distinct" else "SELECT"
        if not kinds and source.star and len({it.text for it in source.star}) == len(source.star) and self.often(0.3):
            return Query(f"{start} * {tail}", source.star)
        columns = self.names(kinds or [chance.choice([it.kind for it in scope if it.kind in VALUES]) for _ in range(chance.randint(1, 4))])
        values = [self.value(it.kind, scope, depth, may_nest=True) for it in columns]
        # A result that starts with unique columns gets them as its key.
        if not kinds and (keys := [it.text for it in scope if it.text.endswith(".id")]) and self.often(0.35):
            keys = keys[:chance.randint(1, len(keys))]
            columns, values = self.names(["int"] * len(keys)) + columns, keys + values
        return Query(f"{start} {aliased(values, columns)} {tail}", columns)

    def grouped(self, kinds: list[str] | None, scope: Scope, tail: str, depth: int, has_keys: bool) -> Query:
        chance = self.chance
        columns = self.names(kinds or [*self.kinds(), chance.choice(["int", "decimal", "mean"])])
        selected = {place: key for place, it in enumerate(columns)
                    if has_keys and self.often(0.8 if place == 0 else 0.3) and (key := self.group_key(it.kind, scope))}
        keys = list(selected.values())
        by = [chance.choice([key.text, key.text, str(place + 1), columns[place].text]) for place, key in selected.items()]
        if has_keys and (not keys or self.often(0.15)) and (hidden := self.group_key(chance.choice(["int", "text"]), scope)):
            keys, by = [*keys, hidden], [*by, hidden.text]
        # MySQL does not find an expression of GROUP BY within another one.
        keys = [it for it in keys if it.is_column or self.is_postgres]

        def result(kind: str) -> str:
            found = self.aggregate(kind, scope, depth)
            if kind == "mean" or self.often(0.7):
                return found.text
            if kind in ("int", "decimal"):
                return f"({found.text} {chance.choice('+-')} {self.value(kind, [*keys, self.aggregate(kind, scope, depth)], depth + 1, may_nest=True)})"
            return f"COALESCE({found.text}, {self.value(kind, keys, depth + 1, may_nest=True)})"

        values = [selected[place].text if place in selected else result(it.kind) for place, it in enumerate(columns)]
        tail += f" GROUP BY {', '.join(by)}" if by else ""
        if self.often(0.3 if by else 0.1):
            groups = [*keys, *(self.aggregate(it, scope, depth) for it in ("int", chance.choice([*KINDS, "mean"])))]
            tail += f" HAVING {self.subquery_condition(groups, depth) if self.reads_left > 0 and self.often(0.6) else self.condition(groups, depth)}"
        return Query(f"SELECT {'DISTINCT ' if by and self.often(0.08) else ''}{aliased(values, columns)} {tail}", columns)

    def group_key(self, kind: str, scope: Scope) -> Field | None:
        if kind == "boolean" and self.often(0.5):
            return Field(f"({self.comparison(scope, 9)})", kind, False)
        if not (found := [it for it in scope if it.kind == kind]):
            return None
        key = self.chance.choice(found)
        texts = [f"COALESCE({key.text}, {self.literal(kind)})", f"NULLIF({key.text}, {self.literal(kind)})"]
        texts += {"int": [f"MOD({key.text}, 2)", f"({key.text} + 1)"], "text": [f"SUBSTRING({key.text} FROM 1 FOR 1)"]}.get(kind, [])
        return key if self.often(0.7) or kind == "mean" else Field(self.chance.choice(texts), kind, False)

    def aggregate(self, kind: str, scope: Scope, depth: int) -> Field:
        chance = self.chance
        if kind == "boolean":
            return Field(f"({self.aggregate('int', scope, depth).text} > 1)", kind, False)
        name = chance.choice({"int": ["COUNT", "COUNT", "COUNT", "SUM", "SUM", "MIN", "MAX"], "decimal": ["SUM", "SUM", "MIN", "MAX"],
                              "double": ["SUM", "SUM", "MIN", "MAX"], "mean": ["AVG"]}.get(kind, ["MIN", "MAX"]))
        of = chance.choice({"COUNT": KINDS, "AVG": ["int", "decimal", "double"]}.get(name, [kind]))
        argument = f"{'DISTINCT ' if self.often(0.2) else ''}{self.value(of, scope, depth + 1, may_nest=self.often(0.1))}"
        where = f" FILTER (WHERE {self.condition(scope, 9)})" if self.is_postgres and self.often(0.15) else ""
        return Field(f"{name}({'*' if name == 'COUNT' and self.often(0.5) else argument}){where}", kind, False)

    # FROM.

    def source(self, depth: int) -> tuple[Source, list[str]]:
        """Also gives the conditions for WHERE that connect the parts between its commas."""
        source, conditions = self.joins(depth), []
        while self.reads_left > 0 and self.often(0.15):
            right = self.joins(depth + 1)
            conditions += [self.link(source.scope, right.scope)] if self.often(0.85) else []
            source = combined(source, f", {right.text}", right)
        return source, conditions

    def joins(self, depth: int) -> Source:
        source = self.common_columns(depth) if self.reads_left > 1 and self.often(0.12) else self.relation(depth)
        while self.reads_left > 0 and self.often(0.5 if depth == 0 else 0.3):
            source = self.join(source, depth)
        return source

    def join_kind(self) -> str:
        return self.chance.choice(["JOIN", "INNER JOIN", "LEFT JOIN", "LEFT OUTER JOIN", "RIGHT JOIN", *(["FULL JOIN"] if self.is_postgres else [])])

    def join(self, left: Source, depth: int) -> Source:
        right = self.relation(depth)
        if self.reads_left > 0 and self.often(0.2):
            right = self.join(right, depth + 1)
            right = right._replace(text=f"({right.text})")
        if self.often(0.07):
            return combined(left, f" CROSS JOIN {right.text}", right)
        kind = self.join_kind()
        # PostgreSQL needs an equality for a FULL JOIN.
        on = self.equality(left.scope, right.scope) if kind == "FULL JOIN" else self.link(left.scope, right.scope)
        on += f" AND {self.condition(self.chance.choice([left.scope, right.scope, left.scope + right.scope]), 2)}" if self.often(0.3) else ""
        return combined(left, f" {kind} {right.text} ON {on}", right)

    def common_columns(self, depth: int) -> Source:
        """A join with USING or NATURAL."""
        if self.often(0.35):
            left, right = self.aliased(self.chance.choice(self.tables)), self.aliased(self.chance.choice(self.tables))
            self.reads_left -= 2
            common = self.chance.choice(["id", "qty", "label", "price", "qty, label"])
            return combined(left, f" {self.join_kind()} {right.text} USING ({common})", right)._replace(star=None)
        common, sides = self.names(self.kinds()[:self.chance.choice([1, 1, 2])]), []
        for _ in range(2):
            columns = common + self.names(self.kinds()[:1])
            self.chance.shuffle(columns)
            sides.append(self.renamed(self.nested([it.kind for it in columns], depth), columns))
        left, right = sides
        is_natural = self.often(0.5)
        # The common columns come first in `*`. MySQL orders the others differently for a RIGHT JOIN.
        common = [it for it in left.star if it in common]
        star = common + [it for it in left.star + right.star if it not in common]
        text = f"NATURAL {self.join_kind()} {right.text}" if is_natural else f"{self.join_kind()} {right.text} USING ({listed(common)})"
        return Source(f"{left.text} {text}", common * 2 + left.scope + right.scope, star if self.is_postgres else None)

    def relation(self, depth: int) -> Source:
        if self.reads_left > 0 and depth < 3 and self.often(0.25):
            query = self.nested(None, depth)
            if self.often(0.3):
                return self.renamed(query, self.names([it.kind for it in query.columns]))
            return self.aliased(query._replace(text=f"({query.text})"))
        self.reads_left -= 1
        return self.aliased(self.chance.choice(self.named[-2:] if self.named and self.often(0.7) else self.tables))

    def aliased(self, query: Query, names: str = "") -> Source:
        alias = f"t{next(self.numbers)}"
        scope = [it._replace(text=f"{alias}.{it.text}") for it in query.columns]
        return Source(f"{query.text} {self.chance.choice(['', '', 'AS '])}{alias}{names}", scope, query.columns if query.has_star else None)

    def renamed(self, query: Query, columns: list[Field]) -> Source:
        """MariaDB has no column list for a derived table."""
        if self.is_postgres:
            return self.aliased(Query(f"({query.text})", columns), f" ({listed(columns)})")
        values = aliased([it.text for it in query.columns], columns)
        return self.aliased(Query(f"(SELECT {values} FROM ({query.text}) t{next(self.numbers)})", columns))

    def pair(self, left: Scope, right: Scope) -> tuple[Field, Field] | None:
        """Two columns that can be compared."""
        pairs = [(one, other) for one in left for other in right if other.kind in COMPARABLE.get(one.kind, []) or
                 one.kind in COMPARABLE.get(other.kind, [])]
        weights = [1 if one.kind == other.kind else 0.15 for one, other in pairs]
        return self.chance.choices(pairs, weights)[0] if pairs else None

    def equality(self, left: Scope, right: Scope) -> str:
        if not (pair := self.pair(left, right)):
            return "1 = 1"
        sides = [self.chance.choice([f"({it.text} + 1)", f"COALESCE({it.text}, 0)"]) if it.kind == "int" and self.often(0.1) else it.text for it in pair]
        self.chance.shuffle(sides)
        return " = ".join(sides)

    def link(self, left: Scope, right: Scope) -> str:
        """A condition on two sides."""
        match self.chance.randrange(12):
            case 0:
                return f"{self.equality(left, right)} AND {self.equality(left, right)}"
            case 1:
                return f"({self.equality(left, right)} OR {self.equality(left, right)})"
            case 2:
                common = self.equality(left, right)
                return f"({common} AND {self.condition(left, 9)} OR {common} AND {self.condition(right, 9)})"
            case 3 | 4 if pair := self.pair(left, right):
                operator = self.chance.choice(OPERATORS + ["IS NOT DISTINCT FROM"] * 3 * self.is_postgres)
                return f"({pair[0].text} {operator} {pair[1].text})"
        return self.equality(left, right)

    # Subqueries.

    def correlation(self, scope: Scope, outer: Scope, has_only_equalities: bool) -> list[str]:
        draw = self.equality if has_only_equalities else self.link
        conditions = [draw(scope, outer) for _ in range(self.chance.choice([1, 1, 1, 2]))]
        return conditions + ([self.condition(outer, 9)] if not has_only_equalities and self.often(0.1) else [])

    def subquery(self, kind: str, scope: Scope, depth: int, correlation: float) -> str:
        """The query of EXISTS or IN, which is correlated with that probability."""
        if self.often(correlation) and (outer := [it for it in scope if it.is_column]):
            return self.select([kind], depth + 1, outer).text
        # MySQL has no LIMIT within IN.
        return self.nested([kind], depth, may_limit=self.is_postgres).text

    def scalar(self, kind: str, scope: Scope, depth: int) -> str:
        if self.often(0.2):
            return f"({self.top(self.select([kind], depth + 1), self.chance.choice(['1', '1', '1 OFFSET 2'])).text})"
        return f"({self.select([kind], depth + 1, [it for it in scope if it.is_column] if self.often(0.6) else None, 'total').text})"

    def subquery_condition(self, scope: Scope, depth: int) -> str:
        found = self.chance.choice([it for it in scope if it.kind in VALUES] or [Field("1", "int")])
        other, negation = self.chance.choice(COMPARABLE[found.kind]), self.chance.choice(["", "NOT "])
        match self.chance.randrange(3):
            case 0:
                return f"{negation}EXISTS ({self.subquery('int', scope, depth, 0.85)})"
            case 1:
                return f"{found.text} {negation}IN ({self.subquery(other, scope, depth, 0.35)})"
        other = "mean" if found.kind in ("int", "decimal") and self.often(0.3) else other
        return f"{found.text} {self.chance.choice(OPERATORS)} {self.scalar(other, scope, depth)}"

    def around(self, condition: str, scope: Scope) -> str:
        """These forms tell NULL from FALSE, or keep a subquery from being a plain semi join."""
        other = self.condition(scope, 9)
        forms = [f"({condition} OR {other})", f"NOT ({condition})", f"NOT ({other} AND {condition})", f"({condition}) IS NULL",
                 f"CASE WHEN {condition} THEN 1 WHEN {other} THEN 2 ELSE 3 END <> 2"]
        return self.chance.choice(forms) if self.often(0.35) else condition

    # Expressions. They get simpler with their depth.

    def literal(self, kind: str) -> str:
        text = self.chance.choice(VALUES[kind])
        return f"{kind.upper()} {text}" if kind in ("date", "timestamp") else f"({text})" if text[0] == "-" else text

    def column(self, kind: str, scope: Scope) -> str:
        found = [it.text for it in scope if it.kind == kind]
        return self.chance.choice(found) if found else self.literal(kind)

    def value(self, kind: str, scope: Scope, depth: int, may_nest: bool = False) -> str:
        chance = self.chance
        if may_nest and self.reads_left > 0 and self.often(0.35):
            return f"({self.subquery_condition(scope, depth)})" if kind == "boolean" else self.scalar(kind, scope, depth)
        if kind == "mean" or depth > 3 or self.often(0.65):
            return self.column(kind, scope)

        def part(kind: str = kind) -> str:
            return self.literal(kind) if self.often(0.3) else self.value(kind, scope, depth + 2)

        match kind, chance.randrange(7):
            case _, 0:
                return f"COALESCE({self.column(kind, scope)}, {part()})"
            case _, 1:
                return f"NULLIF({self.column(kind, scope)}, {part()})"
            case _, 2:
                when = self.subquery_condition(scope, depth) if may_nest and self.reads_left > 0 else self.condition(scope, depth + 2)
                return f"CASE WHEN {when} THEN {part()}{f' ELSE {part()}' if self.often(0.7) else ''} END"
            case "int", 3:
                return f"EXTRACT({chance.choice(['YEAR', 'MONTH', 'DAY'])} FROM {self.column(chance.choice(['date', 'timestamp']), scope)})"
            case "int", 4:
                return f"CASE {self.column('int', scope)} WHEN 1 THEN {part()} WHEN 2 THEN {part()} ELSE 0 END"
            case "decimal", 3:
                return f"({part()} * {part('int')})"
            case "int" | "decimal", _:
                return f"({self.column(kind, scope)} {chance.choice('+-')} {part()})"
            case "text", 3 | 4:
                return f"({self.column(kind, scope)} || {part()})"
            case "text", _:
                return f"SUBSTRING({self.column(kind, scope)} FROM {chance.randint(1, 2)} FOR {chance.randint(1, 2)})"
            case "boolean", _:
                return f"({self.condition(scope, depth + 2)})"
        return self.column(kind, scope)

    def condition(self, scope: Scope, depth: int) -> str:
        if depth < 3 and self.often(0.3):
            return f"({self.condition(scope, depth + 2)} {self.chance.choice(['AND', 'OR', 'OR'])} {self.condition(scope, depth + 2)})"
        return f"NOT ({self.comparison(scope, depth)})" if self.often(0.15) else self.comparison(scope, depth)

    def comparison(self, scope: Scope, depth: int) -> str:
        chance = self.chance
        text, kind, _ = chance.choice([it for it in scope if it.kind in COMPARABLE] or [Field("1", "int")])
        negation, other_kind = chance.choice(["", "NOT "]), chance.choice(COMPARABLE[kind])

        def constant() -> str:
            return self.literal(chance.choice(["date", "timestamp"]) if kind == "inferred time" else other_kind)

        def other() -> str:
            if self.often(0.6):
                return constant()
            return self.column(kind, scope) if kind == "inferred time" else self.value(other_kind, scope, depth + 2)

        match chance.randrange(10):
            case 0:
                return f"{text} IS {negation}NULL"
            case 1 if kind != "boolean":
                return f"{text} {negation}BETWEEN {other()} AND {other()}"
            case 2 | 3:
                return f"{text} {negation}IN ({constant()}, {other()}{', NULL' if self.often(0.15) else ''})"
            case 4 if self.is_postgres:
                return f"({text} IS {negation}DISTINCT FROM {other()})"
            case 5 | 6 if kind == "text":
                # PostgreSQL's LIKE sees the padding of a char(n).
                return f"{text} {negation}LIKE '{chance.choice(['a%', '%b%', *([] if self.has_padding else ['_', '%b', 'a_'])])}'"
            case 5 if kind in ("date", "timestamp", "inferred time"):
                return f"{text} {chance.choice(OPERATORS)} {chance.choice(VALUES['timestamp' if kind == 'timestamp' else 'date'])}"
            case 5 if kind == "boolean":
                return text
        return f"{text} {chance.choice(OPERATORS)} {other()}"


def listed(fields: list[Field]) -> str:
    return ", ".join(it.text for it in fields)


def aliased(values: list[str], columns: list[Field]) -> str:
    return ", ".join(f"{value} AS {it.text}" for value, it in zip(values, columns))


def combined(left: Source, text: str, right: Source) -> Source:
    return Source(left.text + text, left.scope + right.scope, left.star and right.star and left.star + right.star)

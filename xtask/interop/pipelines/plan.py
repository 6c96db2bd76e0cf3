"""Draws all steps of a seed before any of them runs, so that neither timing nor other seeds change them."""
import random
from collections.abc import Callable
from typing import NamedTuple

from pipelines.migrations import (
    Kind,
    Loss,
    Migration,
    add_with_default,
    migration,
    undeliverable,
    widen_key,
)
from pipelines.reports import Report, Reports
from pipelines.tables import Column, Shop

KILLS = 2


class Change(NamedTuple):
    """Statements for the source's database. With an `end`, they are one transaction."""

    title: str
    statements: list[str]
    end: str | None = None
    loss: Loss | None = None


class StartSources(NamedTuple):
    pass


class StartCopies(NamedTuple):
    pass


class StartReport(NamedTuple):
    report: Report
    has_confluent_sink: bool


class Check(NamedTuple):
    pass


Step = Change | StartSources | StartCopies | StartReport | Check


class Life(NamedTuple):
    """The steps between a start of the platform and its kill. The kill hits the changes of `last`, and `down` follows it."""

    steps: list[Step]
    last: list[Step]
    down: list[Step]


class Plan:
    def __init__(self, seed: int) -> None:
        self.seed, self.name = seed, f"s{seed}"
        chance = self.chance = random.Random(seed)
        # The variants take turns with different periods. So the seeds 1 to 3 have most of them, and 50 seeds combine them.
        mysql = "mariadb" if seed // 4 % 2 else "mysql"
        self.engine, self.is_avro = mysql if seed % 2 else "postgres", seed // 2 % 2 == 1
        self.sink_engine, self.partitions = mysql if seed % 7 in (2, 4, 5) else "postgres", chance.choice([2, 3])
        self.has_struct_keys = seed % 3 > 0
        self.has_schemas = self.is_avro or seed % 5 not in (0, 2)
        # The copies read whole events from a second source, or else the rows that SQL reads.
        self.copies_events = not (self.has_schemas and self.has_struct_keys) or chance.random() < 0.3
        self.shop = Shop(chance, self.engine == "postgres")
        self.reports = Reports(self.shop, self.name, self.is_avro, self.has_struct_keys, infers_columns=self.is_avro and seed % 5 in (0, 2, 4))
        self.loss: Loss | None = None
        self.is_incompatible = False
        self.lives = self.draw()

    def draw(self) -> list[Life]:
        seed, chance, shop, reports = self.seed, self.chance, self.shop, self.reports
        if large := {1: Column("bytes", "int", limit=2 * 10**9), 4: Column("fee", "decimal", 2, 5, limit=999, digits=2)}.get(seed % 5):
            large.overflows = large.is_used = True
            shop.tables["orders"].columns.append(large)
        lost = undeliverable(shop) if seed % 11 in (2, 5, 7, 10) else None
        creation = Change("create", [*shop.create(lost.key_option if lost else ""), *(lost.setup if lost else ())])
        first = [creation, Change("fill", shop.fill()), StartSources(), StartReport(reports.stream(), True)]

        draws: list[Callable[[], list[Step]]] = [self.changes] * 6 + [self.migrate] * 2 + [self.report] * 2 + [self.check]
        if seed % 7 < 4:
            # The copies get the old and the new keys as a backlog.
            draws += [lambda: [*self.migrate(widen_key), StartCopies()], lambda: self.migrate(add_with_default)]
        else:
            draws += [self.migrate, lambda: [StartCopies()]]
        if special := {1: reports.windows, 3: reports.fractions}.get(seed % 5):
            draws.append(lambda: [StartReport(special(), special == reports.windows)])
        chance.shuffle(draws)
        # These reports run before most changes, and the one at the end gets all changes as a backlog.
        draws.insert(chance.choice([0, 0, 1, 3]), lambda: [StartReport(reports.inner_join(), False), *self.report(), *self.report(), Check()])
        draws += [self.changes, self.report]
        if lost:
            # No warning excuses anything in this check, so each result is compared in full.
            draws += [self.check, lambda: self.apply(lost.change), self.changes]
        kills = sorted(chance.randint(1, len(draws)) for _ in range(KILLS))

        lives, steps = [], first
        for start, end in zip([0, *kills], [*kills, len(draws)]):
            steps += [step for it in draws[start:end] for step in it()]
            if len(lives) < KILLS:
                last = [Change("changes before the kill", [shop.insert(shop.tables["visits"]), *shop.changes(2)]) for _ in range(5)]
                lives.append(Life(steps, last, chance.choice([self.changes, self.changes, self.migrate, list])()))
                steps = []
        return [*lives, Life([*steps, *self.check()], [], [])]

    def changes(self) -> list[Step]:
        end = self.chance.choice([None, None, "COMMIT", "COMMIT"])
        steps = [Change("changes", self.shop.changes(self.chance.choice([3, 8, 20])), end)]
        if self.chance.random() < 0.2:
            steps.append(Change("changes that are undone", [self.shop.update(it, "TRUE") for it in self.shop.changing], "ROLLBACK"))
        return steps

    def check(self) -> list[Step]:
        """No later change corrects a join that has kept the orders without a customer."""
        return [Change("orders lose their customer", self.shop.orphans()), Check()]

    def migrate(self, wanted: Kind | None = None) -> list[Step]:
        return self.apply(migration(self.shop, wanted))

    def apply(self, drawn: Migration) -> list[Step]:
        self.loss = self.loss or drawn.loss
        self.is_incompatible |= drawn.is_incompatible
        return [Change(drawn.title, drawn.statements, loss=drawn.loss)]

    def report(self) -> list[Step]:
        return [StartReport(self.reports.draw(), self.chance.random() < 0.5)]

    def expects_rejection(self, error: str) -> bool:
        """The registry may reject a schema after an incompatible migration. The error must then name the level that accepts it."""
        return self.is_incompatible and '"compatibility": "NONE"' in error

    def describe(self) -> str:
        return (f"seed {self.seed}: {self.engine} to {self.sink_engine}, {'Avro' if self.is_avro else 'JSON'}"
                f"{'' if self.has_schemas else ' without schemas'}, {self.partitions} partitions, {'struct' if self.has_struct_keys else 'plain'} keys"
                f"{', inferred columns' if self.reports.dialect.infers_columns else ''}")

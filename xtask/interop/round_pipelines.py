"""Whole pipelines on default settings: a database, CDC, SQL and the JDBC sink. Each result must equal the database's own.

A seed draws tables, changes, migrations, reports and two kills of the platform. HEADWATER_PLATFORM names the binary.
SEEDS is a range such as `0..50`, or a list such as `7,12`. A seed that runs alone prints its steps in full if it fails.
Each seed also draws query trees, which run as views in a case of their own. TREES names the seeds for these cases alone.
"""
import os
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory

from harness import AT_END, case, equal, eventually, main, numbers_in, say
from pipelines.databases import ENGINES
from pipelines.pipeline import Pipeline
from pipelines.plan import KILLS, Plan
from pipelines.process import DefaultPlatform
from pipelines.views import Views, check, engine_of
from processes import Server

# So many seeds share a platform and its kills.
BATCH_SEEDS, BATCH_TREES = 5, 10
LIMITS = {"postgres": ("--max_connections=300", "--max_replication_slots=30", "--max_wal_senders=30")}
STEP_LETTERS_MAX = 300
OPEN_TRANSACTION_WAIT_S = 15


def seeds() -> list[int]:
    return numbers_in(os.environ.get("SEEDS", "0..0" if "TREES" in os.environ else "1..4"))


def tree_seeds() -> list[int]:
    return numbers_in(os.environ.get("TREES", os.environ.get("SEEDS", "0..10")))


@cache
def server(engine: str) -> Server:
    started = AT_END.enter_context(Server(engine, *ENGINES[engine].DEFAULTS, *LIMITS.get(engine, ())))
    started.start()
    return started


def await_open_transaction(pipelines: list[Pipeline]) -> None:
    """The kill should abort records of SQL. A seed is valid without that, so the wait has a limit."""
    try:
        eventually(lambda: equal(any(it.has_open_transaction() for it in pipelines), True), OPEN_TRANSACTION_WAIT_S, pause_s=0.2)
    except AssertionError:
        say("no transaction is open")


@cache
def play(batch: tuple[int, ...]) -> dict[int, Pipeline]:
    plans = [Plan(seed) for seed in batch]
    ports = {engine: server(engine).port for plan in plans for engine in (plan.engine, plan.sink_engine)}
    with ExitStack() as at_end:
        # The server's lease removes the folder even if the round is killed.
        folder = Path(at_end.enter_context(TemporaryDirectory(dir=server(plans[0].engine).folder)))
        databases = at_end.enter_context(ExitStack())
        pool = ThreadPoolExecutor(len(plans))
        platform = at_end.enter_context(DefaultPlatform(folder)).serving()
        pipelines = [Pipeline(plan, platform, ports) for plan in plans]
        for pipeline in pipelines:
            databases.callback(pipeline.shop.drop)
            databases.callback(pipeline.copy.drop)

        def each(action: Callable[[Pipeline], None]) -> None:
            list(pool.map(action, pipelines))

        cpu_s = 0.0
        for life in range(KILLS):
            each(lambda it, life=life: it.play(it.plan.lives[life].steps))
            status = platform.status(time.monotonic())
            each(lambda it, status=status: it.checker.collect(status))
            pause_s = random.Random(f"{batch} {life}").choice([0, 0.02, 0.05, 0.1])
            for place, changes in enumerate(zip(*(it.plan.lives[life].last for it in pipelines))):
                for pipeline, change in zip(pipelines, changes):
                    pipeline.play([change])
                if place == 0:
                    await_open_transaction(pipelines)
                time.sleep(pause_s)
            say(f"killing the platform of the seeds {batch}")
            cpu_s += platform.cpu_s()
            platform.kill()
            each(lambda it: it.history.append("kill -9"))
            each(lambda it, life=life: it.play(it.plan.lives[life].down))
            platform.start()
            platform.serving()
            each(lambda it: it.history.append("start"))
        each(lambda it: it.play(it.plan.lives[KILLS].steps))
        log = platform.sql.table("ksql_processing_log")
        each(lambda it: it.checker.finish(log))
        say(f"the platform has used {cpu_s + platform.cpu_s():.0f} s of processor time for the seeds {batch}")
    return dict(zip(batch, pipelines))


def judge_seed(seed: int, batch: tuple[int, ...]) -> None:
    pipeline = play(batch)[seed]
    checker = pipeline.checker
    print(f"{pipeline.plan.describe()}; {len(checker.targets)} results, of which {len(checker.excused)} differ after an undeliverable change")
    if checker.failures:
        for step in pipeline.history:
            print(f"  {step if len(seeds()) == 1 else step[:STEP_LETTERS_MAX]}")
        for name, lines in checker.failures.items():
            print(f"seed {seed}, wrong: {name}", *lines, sep="\n    ")
        raise AssertionError(f"repeat it with SEEDS={seed}: " + "; ".join(f"{name}: {lines[-1]}" for name, lines in checker.failures.items()))


@cache
def play_trees(batch: tuple[int, ...]) -> dict[int, Views]:
    ports = {engine: server(engine).port for engine in ("postgres", *map(engine_of, batch))}
    with ExitStack() as at_end:
        folder = Path(at_end.enter_context(TemporaryDirectory(dir=server("postgres").folder)))
        databases = at_end.enter_context(ExitStack())
        pool = ThreadPoolExecutor(len(batch))
        platform = at_end.enter_context(DefaultPlatform(folder)).serving()
        played = [Views(seed, platform, ports) for seed in batch]
        # Each DROP DATABASE waits for a checkpoint, so they run together.
        databases.callback(lambda: list(ThreadPoolExecutor(2 * len(batch)).map(lambda it: it.drop(), [it for views in played for it in (views.shop, views.copy)])))

        def each(*steps: Callable[[Views], None]) -> None:
            for step in steps:
                list(pool.map(lambda it, step=step: it.take(step), played))

        each(Views.begin, Views.await_source)
        check(played, platform)
        each(Views.go_on)
        status = platform.status(time.monotonic())
        each(lambda it: it.judge(status))
        for _ in range(3):
            each(Views.few_changes)
            time.sleep(random.Random(str(batch)).choice([0.02, 0.1, 0.3]))
        say(f"killing the platform of the trees {batch}, which has used {platform.cpu_s():.0f} s of processor time")
        platform.kill()
        each(lambda it: it.history.append("kill -9"), Views.few_changes)
        platform.start()
        platform.serving()
        each(lambda it: it.history.append("start"), Views.end, Views.await_source)
        check(played, platform)
        log = platform.sql.table("ksql_processing_log")
        each(lambda it: it.judge_log(log), Views.drop)
    return dict(zip(batch, played))


def judge_trees(seed: int, batch: tuple[int, ...]) -> None:
    views = play_trees(batch)[seed]
    print(views.describe())
    if failures := {name: lines for name, lines in [("the seed", views.failure), *((it.name, it.failure) for it in views.views)] if lines}:
        if len(tree_seeds()) == 1:
            print(*(f"  {it}" for it in views.history), sep="\n")
        for name, lines in failures.items():
            print(f"trees {seed}, wrong: {name}", *lines, sep="\n    ")
        raise AssertionError(f"repeat it with TREES={seed}: " + "; ".join(f"{name}: {lines[-1]}" for name, lines in failures.items()))


if __name__ == "__main__":
    for name, judge, chosen, size in [("seed", judge_seed, seeds(), BATCH_SEEDS), ("trees", judge_trees, tree_seeds(), BATCH_TREES)]:
        for place, number in enumerate(chosen):
            first = place - place % size
            case(partial(judge, number, tuple(chosen[first:first + size])), f"{name}_{number}")
    main()

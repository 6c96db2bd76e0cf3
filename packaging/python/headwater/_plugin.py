"""The pytest plug-in: options, the marker, the fixtures, and the cluster's section in a failure report."""

from __future__ import annotations

from argparse import ArgumentTypeError
from collections.abc import Generator, Iterable, Iterator
from typing import Any

import pytest

from ._cluster import Cluster, as_texts
from ._process import ClusterError

MARKER = "kafka(brokers=1, registry=False, settings=None, faults=None)"
BROKERS_MAX = 9
SEED_MAX = 2**64 - 1
CLUSTER = pytest.StashKey[Cluster]()


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new Kafka cluster for this test. The marker `kafka` overrides the --kafka options."""
    with start(request.config, reversed(list(request.node.iter_markers("kafka")))) as cluster:
        request.node.stash[CLUSTER] = cluster
        yield cluster


@pytest.fixture(scope="session")
def kafka_session(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """One Kafka cluster for the session, or for each xdist worker. Only the --kafka options apply."""
    with start(request.config, []) as cluster:
        request.session.stash[CLUSTER] = cluster
        yield cluster


def start(config: pytest.Config, markers: Iterable[pytest.Mark]) -> Cluster:
    """A later marker overrides an earlier one. Settings are merged by name."""
    arguments = {name: config.getoption(f"--kafka-{name}") for name in ("brokers", "registry", "faults")}
    arguments["settings"] = dict(config.getoption("--kafka-set"))
    try:
        for marker in markers:
            if wrong := [*marker.args, *(name for name in marker.kwargs if name not in arguments)]:
                raise ClusterError(f"unexpected argument {wrong[0]!r}; the marker takes only these keywords: {MARKER}")
            arguments.update(marker.kwargs, settings=arguments["settings"] | as_texts(marker.kwargs.get("settings")))
        return Cluster(**arguments)
    except ClusterError as error:
        reason = str(error)
    # Inside the handler, pytest would print the reason twice.
    pytest.fail(f"cannot start the Kafka cluster: {reason}", pytrace=False)


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("headwater", "Kafka test cluster").addoption
    add("--kafka-brokers", metavar="N", type=parse_brokers, default=1, help="the number of brokers (default: 1)")
    add("--kafka-registry", action="store_true", help="also start a schema registry")
    add("--kafka-set", metavar="KEY=VALUE", type=parse_setting, action="append", default=[], help="a broker setting (repeatable)")
    add("--kafka-faults", metavar="SEED", type=parse_seed, help="inject faults that a correct application survives")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{MARKER}: configures the cluster of the fixture `kafka`.")


def pytest_runtest_setup(item: pytest.Item) -> None:
    if uses(item, "kafka_session") and not uses(item, "kafka") and any(mark.kwargs for mark in item.iter_markers("kafka")):
        pytest.fail("the marker `kafka` cannot change `kafka_session`: use the fixture `kafka`, or the options", pytrace=False)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    report = (yield).get_result()
    clusters = {"Kafka cluster": item.stash.get(CLUSTER, None)}
    if uses(item, "kafka_session"):
        clusters["Kafka cluster of the session"] = item.session.stash.get(CLUSTER, None)
    for title, cluster in clusters.items():
        if cluster and report.failed:
            # A section of the traceback also reaches JUnit files, and --show-capture does not hide it.
            if hasattr(report.longrepr, "addsection"):
                report.longrepr.addsection(title, cluster.report())
            else:
                report.sections.append((title, cluster.report()))
    if report.when == "teardown" and CLUSTER in item.stash:
        del item.stash[CLUSTER]


def uses(item: pytest.Item, fixture: str) -> bool:
    return fixture in getattr(item, "fixturenames", ())


def parse_brokers(text: str) -> int:
    return parse_number(text, 1, BROKERS_MAX)


def parse_seed(text: str) -> int:
    return parse_number(text, 0, SEED_MAX)


def parse_number(text: str, lowest: int, highest: int) -> int:
    if not text.isdecimal() or not lowest <= int(text) <= highest:
        raise ArgumentTypeError(f"expected a number from {lowest} to {highest}, not {text!r}")
    return int(text)


def parse_setting(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not name or not separator:
        raise ArgumentTypeError(f"expected KEY=VALUE, not {text!r}")
    return name, value

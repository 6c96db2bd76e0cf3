"""Follows one pytest run: begins each test on the clusters, adds their reports, and counts the tests that met a fault."""

from __future__ import annotations

import contextlib
from collections.abc import Generator
from typing import Any, NamedTuple

import pytest

from . import _options
from ._cluster import Cluster
from ._process import ClusterError

TITLES = {"kafka": "Kafka cluster", "kafka_session": "Kafka cluster of the session", "kafka_factory": "Kafka cluster of the factory"}


class Started(NamedTuple):
    cluster: Cluster
    fixture: str
    # The node id of the test during which it started.
    test: str
    arguments: dict[str, Any]


class Run:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._clusters: list[Started] = []
        self._item: pytest.Item | None = None
        self._sets_up_shared_fixtures = False
        # These come from the reports, so that they include the workers of pytest-xdist.
        self._has_cluster = False
        self._met_fault: list[bool | None] = []

    def add(self, cluster: Cluster, fixture: str, arguments: dict[str, Any]) -> None:
        self._clusters.append(started := Started(cluster, fixture, self._item.nodeid if self._item else "", arguments))
        self._begin(started)

    def factory_arguments(self, item: pytest.Item) -> list[dict[str, Any]]:
        return [it.arguments for it in self._clusters if it.fixture == "kafka_factory" and uses(item, it)]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._item, self._sets_up_shared_fixtures = item, True
        self._clusters = [it for it in self._clusters if it.cluster._final_report is None]
        for started in self._clusters:
            self._begin(started)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> Generator[None, Any, None]:
        """Only the first test sets up a shared fixture. Its requests must not use up that test's schedule."""
        self._sets_up_shared_fixtures &= fixturedef.scope != "function"
        if not (yield).excinfo and self._sets_up_shared_fixtures:
            for started in self._clusters:
                # A wrong marker has already failed the test.
                with contextlib.suppress(pytest.fail.Exception):
                    self._begin(started)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, Any, None]:
        report = (yield).get_result()
        self._sets_up_shared_fixtures = False
        used = [it for it in self._clusters if uses(item, it)]
        if not used:
            return
        report.headwater_has_cluster = True
        if report.when == "call" and (seeded := [it.cluster for it in used if it.cluster.seed is not None]):
            for cluster in seeded:
                # This updates the cluster's list, unless it has ended.
                cluster.report()
            report.headwater_met_fault = any(cluster._met_fault for cluster in seeded)
        for cluster, fixture, *_ in used if report.failed else []:
            has_twin = sum(it.fixture == fixture for it in used) > 1
            title = TITLES[fixture] + (f" at {cluster.bootstrap_servers}" if has_twin else "")
            # A section of the traceback also reaches JUnit files, and --show-capture does not hide it.
            if hasattr(report.longrepr, "addsection"):
                report.longrepr.addsection(title, cluster.report())
            else:
                report.sections.append((title, cluster.report()))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._has_cluster |= hasattr(report, "headwater_has_cluster")
        if report.when == "call":
            self._met_fault.append(getattr(report, "headwater_met_fault", None))

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        given = _options.given(self._config)
        met, missed, without = (self._met_fault.count(it) for it in (True, False, None))
        if given and self._met_fault and not self._has_cluster:
            flags = ", ".join(map(_options.flag, given))
            advice = "only the fixtures kafka, kafka_session and kafka_factory take these options"
            terminalreporter.write_line(f"warning: {flags} reached no cluster: {advice}", yellow=True, bold=True)
        elif met or missed or ("faults" in given and without):
            text = f"{met} of {met + missed} tests met a Kafka fault"
            text += f", and {without} more had no cluster with faults" if without else ""
            terminalreporter.write_line(text if met else f"warning: {text}", yellow=not met)
        elif "fault_kinds" in given and without:
            terminalreporter.write_line("warning: no test met a Kafka fault: --kafka-fault-kinds needs --kafka-faults", yellow=True)

    def _begin(self, started: Started) -> None:
        if not (item := self._item):
            return
        markers = item.iter_markers("kafka") if uses(item, started) else ()
        kinds = next((it.kwargs["fault_kinds"] for it in markers if "fault_kinds" in it.kwargs), None)
        try:
            started.cluster.begin_test(item.nodeid, kinds)
            return
        except ClusterError as error:
            reason = str(error)
        # A cluster that has ended fails only the tests that call it.
        if kinds is not None:
            pytest.fail(f"cannot choose the faults: {reason}", pytrace=False)


def uses(item: pytest.Item, started: Started) -> bool:
    # Only the request knows the fixtures that came from `getfixturevalue`.
    owner = getattr(item, "_request", None) or item
    return started.test == item.nodeid or started.fixture in getattr(owner, "fixturenames", ())

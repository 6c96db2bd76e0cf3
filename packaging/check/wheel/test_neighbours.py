"""An installed wheel does not disturb a project that never uses it."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

TOOLS = Path(__file__).parents[3] / "target/interop"
TIMEOUT_S = 300
Run = Callable[..., None]
OWN_OPTIONS = """
def pytest_addoption(parser):
    parser.addoption("--kafka-brokers", default="theirs:9092")
    parser.addoption("--seed", dest="kafka_faults", default="theirs")
"""
OWN_NAMES = """
import pytest

@pytest.fixture
def kafka_session():
    return "theirs"

@pytest.mark.kafka(version=3)
def test_own(pytestconfig, kafka_session):
    assert pytestconfig.getoption("--kafka-brokers") == EXPECTED
    assert pytestconfig.getoption("kafka_faults") == kafka_session == "theirs"
"""


@pytest.fixture(params=["current", "6"])
def run(request: pytest.FixtureRequest, pytester: pytest.Pytester) -> Run:
    """Runs pytest with the installed wheel, and expects that many tests to pass."""
    environment = dict(os.environ)
    if request.param == "6":
        [site] = TOOLS.glob("pytest-6/lib/*/site-packages")
        environment["PYTHONPATH"] = str(site)

    def run(passed: int, *arguments: str) -> None:
        # pytest-xdist needs a newer pytest.
        command = [sys.executable, "-m", "pytest", "-p", "no:xdist", "-p", "no:xdist.looponfail", "-p", "no:anyio", *arguments]
        done = subprocess.run(command, cwd=pytester.path, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        assert done.returncode == 0 and f" {passed} passed" in done.stdout, done.stdout + done.stderr
        assert ("pytest-6." in done.stdout) == (request.param == "6")
        assert "reached no cluster" not in done.stdout

    return run


@pytest.mark.parametrize(("folder", "arguments", "expected"), [
    (".", [], "theirs:9092"),
    (".", ["--kafka-brokers", "given:9092"], "given:9092"),
    # pytest loads this conftest.py only during the collection.
    ("deep/down", [], "theirs:9092"),
])
def test_a_project_keeps_its_options_markers_and_fixtures(run: Run, pytester: pytest.Pytester, folder: str, arguments: list[str], expected: str) -> None:
    pytester.makepyfile(**{f"{folder}/conftest": OWN_OPTIONS, f"{folder}/test_own": OWN_NAMES.replace("EXPECTED", repr(expected))})
    run(1, *arguments)


def test_a_taken_option_has_a_second_name(run: Run, pytester: pytest.Pytester) -> None:
    pytester.makeconftest(OWN_OPTIONS)
    pytester.makepyfile("def test_cluster(kafka): assert (len(kafka.brokers), kafka.seed) == (2, 7)")
    run(1, "--kafka-brokers", "given:9092", "--headwater-brokers", "2", "--kafka-faults", "7")


def test_a_conftest_can_load_the_plug_in(run: Run, pytester: pytest.Pytester) -> None:
    pytester.makeconftest("pytest_plugins = ['headwater._plugin']")
    pytester.makepyfile("def test_cluster(kafka): assert kafka.seed == 7")
    run(1, "-p", "no:headwater", "--kafka-faults", "7")


def test_an_options_value_does_not_hide_the_test_paths(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\ntestpaths = checks")
    pytester.makepyfile(**{"checks/conftest": "def pytest_addoption(parser): parser.addoption('--own')", "checks/test_a": "def test_a(): pass"})
    pytester.runpytest_subprocess("--kafka-faults", "7", "--own=1", timeout=TIMEOUT_S).assert_outcomes(passed=1)


@pytest.mark.parametrize("ours", ["--kafka-brokers 2 --kafka-faults 7", "--kafka-faults 7 --kafka-tls --headwater-brokers=2"])
def test_our_options_do_not_hide_a_given_paths_conftest(run: Run, pytester: pytest.Pytester, ours: str) -> None:
    conftest = "def pytest_addoption(parser): parser.addoption('--own')"
    pytester.makepyfile(**{"tests/integration/conftest": conftest, "tests/integration/test_a": "def test_a(kafka): assert kafka.seed == 7"})
    run(1, *ours.split(), "tests/integration", "--own=1")


def test_a_project_reads_and_sets_the_destinations(run: Run, pytester: pytest.Pytester) -> None:
    pytester.makeconftest("def pytest_configure(config): config.option.kafka_brokers += 1")
    pytester.makepyfile("""
        def test_options(pytestconfig, kafka):
            assert pytestconfig.getoption("kafka_faults") == pytestconfig.getoption("--kafka-faults") == 7
            assert (pytestconfig.option.kafka_registry, pytestconfig.option.kafka_set) == (False, [("num.partitions", "2")])
            assert len(kafka.brokers) == 2
    """)
    run(1, "--kafka-faults", "7", "--kafka-set", "num.partitions=2")


def test_a_late_conftest_takes_a_destination_but_not_its_value(run: Run, pytester: pytest.Pytester) -> None:
    test = "def test_a(pytestconfig, kafka): assert (kafka.seed, pytestconfig.option.kafka_faults) == (7, 'theirs')"
    pytester.makepyfile(**{"deep/down/conftest": OWN_OPTIONS, "deep/down/test_a": test})
    run(1, "--kafka-faults", "7")

"""The pytest plug-in: the fixtures, the marker and the options.

pytest loads it into every run of the environment. So it must work with old versions of pytest, and beside a project's
own options, markers and fixtures with the same names.
"""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from typing import Any

import pytest

from . import _options
from ._cluster import Cluster, as_texts
from ._process import ClusterError
from ._run import Run

DEFAULTS = {name: it.default for name, it in inspect.signature(Cluster).parameters.items()}
KEYWORDS = list(DEFAULTS)
MARKER = f"kafka({', '.join(KEYWORDS)})"
RUN = "headwater-run"


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new Kafka cluster for this test. The marker `kafka` overrides the --kafka options."""
    markers = reversed(list(request.node.iter_markers("kafka")))
    with contextlib.ExitStack() as stack:
        yield start(request.config, stack, "kafka", [(it.args, it.kwargs) for it in markers])


@pytest.fixture(scope="session")
def kafka_session(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """One Kafka cluster for the session, or for each xdist worker. Only the --kafka options apply."""
    with contextlib.ExitStack() as stack:
        yield start(request.config, stack, "kafka_session", [])


@pytest.fixture(scope="session")
def kafka_factory(request: pytest.FixtureRequest) -> Iterator[Callable[..., Cluster]]:
    """Starts clusters for your own fixtures. Its keywords are those of `Cluster`, and override the --kafka options."""
    with contextlib.ExitStack() as stack:
        yield lambda *args, **kwargs: start(request.config, stack, "kafka_factory", [(args, kwargs)])


def start(
    config: pytest.Config,
    stack: contextlib.ExitStack,
    fixture: str,
    overrides: Iterable[tuple[tuple[object, ...], Mapping[str, Any]]],
) -> Cluster:
    """A later override replaces an earlier one. Settings are merged by name."""
    arguments = _options.given(config)
    arguments["settings"] = dict(arguments.pop("set", []))
    try:
        for args, kwargs in overrides:
            if wrong := [*args, *(name for name in kwargs if name not in KEYWORDS)]:
                raise ClusterError(f"unexpected argument {wrong[0]!r}; use only these keywords: {', '.join(KEYWORDS)}")
            arguments.update(kwargs, settings=arguments["settings"] | as_texts(kwargs.get("settings")))
        cluster = stack.enter_context(Cluster(**arguments))
    except ClusterError as error:
        reason = str(error)
    else:
        run: Any = config.pluginmanager.get_plugin(RUN)
        run.add(cluster, fixture, arguments)
        return cluster
    # Inside the handler, pytest would print the reason twice.
    pytest.fail(f"cannot start the Kafka cluster: {reason}", pytrace=False)


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    # If a conftest.py has loaded this plug-in, the hook below comes too late.
    if any(name.endswith("conftest.py") for name, _ in pluginmanager.list_name_plugin()):
        _options.add(parser)


@pytest.hookimpl(hookwrapper=True)
def pytest_load_initial_conftests(early_config: pytest.Config, parser: pytest.Parser, args: list[str]) -> Generator[None, Any, None]:
    """Adds the options after the project and the other plug-ins have added theirs."""
    if len(others := _options.without_ours(parser, args)) < len(args):
        early_config.known_args_namespace.file_or_dir = parser.parse_known_args(others).file_or_dir
    yield
    _options.add(parser)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{MARKER}: configures the cluster of the fixture `kafka`.")
    config.pluginmanager.register(Run(config), RUN)


def pytest_sessionstart(session: pytest.Session) -> None:
    _options.release_names(session.config)


@pytest.hookimpl(trylast=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    fixtures = getattr(item, "funcargs", None) or {}
    markers = reversed(list(item.iter_markers("kafka")))
    wanted = {name: value for marker in markers for name, value in marker.kwargs.items() if name != "fault_kinds"}
    if not wanted or "kafka" in fixtures:
        return
    run: Any = item.config.pluginmanager.get_plugin(RUN)
    if isinstance(fixtures.get("kafka_session"), Cluster):
        fixture, ignored = "kafka_session", list(wanted)
    else:
        # A project's fixture may pass the marker on to the factory.
        fixture, clusters = "kafka_factory", run.factory_arguments(item)
        ignored = [name for name in wanted if name in KEYWORDS and clusters and not any(has(it, name, wanted[name]) for it in clusters)]
    if ignored:
        advice = "it can choose only fault_kinds there. Use the fixture `kafka`, or call stop_faults() for a test without faults"
        pytest.fail(f"the marker `kafka` cannot change `{fixture}` with {', '.join(ignored)}: {advice}", pytrace=False)


def has(arguments: Mapping[str, Any], name: str, value: Any) -> bool:
    """Whether a cluster was started with this keyword."""
    if name == "settings":
        return bool(as_texts(value).items() <= arguments[name].items())
    return bool(arguments.get(name, DEFAULTS[name]) == value)

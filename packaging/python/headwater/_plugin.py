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

KEYWORDS = list(inspect.signature(Cluster).parameters)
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
        run.add(cluster, fixture)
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
    known = early_config.known_args_namespace
    known.file_or_dir = _options.without_values(known.file_or_dir, args)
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
    changes_cluster = any(set(marker.kwargs) - {"fault_kinds"} for marker in item.iter_markers("kafka"))
    if changes_cluster and isinstance(fixtures.get("kafka_session"), Cluster) and "kafka" not in fixtures:
        pytest.fail("the marker `kafka` cannot change `kafka_session`: use the fixture `kafka`, or the options", pytrace=False)

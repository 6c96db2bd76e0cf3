"""The Python API of release 0.1.3 is still there: classes, parameters, fixtures, the marker and pytest's options."""

import inspect
from operator import attrgetter
from pathlib import Path

import headwater
import pytest

SIGNATURES = Path(__file__).with_name("released-0.1.3.txt").read_text().splitlines()
OPTIONS = {"--kafka-brokers": 1, "--kafka-registry": False, "--kafka-set": [], "--kafka-faults": None}


@pytest.mark.parametrize("line", SIGNATURES)
def test_a_signature_gains_only_optional_parameters(line: str) -> None:
    name, _, released = line.removesuffix(")").partition("(")
    expected = released.split(", ") if released else []
    parameters = [it for it in inspect.signature(attrgetter(name)(headwater)).parameters.values() if it.name != "self"]
    old, new = parameters[: len(expected)], parameters[len(expected) :]
    assert [str(it.replace(annotation=it.empty)) for it in old] == expected
    assert all(it.kind == it.POSITIONAL_OR_KEYWORD for it in old)
    assert all(it.default is not it.empty for it in new)


def test_the_package_keeps_its_classes() -> None:
    assert {"Cluster", "ClusterError", "Fault"} <= set(headwater.__all__)
    assert issubclass(headwater.ClusterError, Exception)
    assert headwater.Fault(1, "kind", "text") == (1, "kind", "text")


def test_a_cluster_is_a_context_manager_with_its_attributes() -> None:
    with headwater.Cluster() as cluster:
        assert (cluster.brokers, cluster.registry_url, cluster.seed) == ({1: cluster.bootstrap_servers}, None, None)


def test_the_options_keep_their_defaults(pytester: pytest.Pytester) -> None:
    config = pytester.parseconfig()
    assert {name: config.getoption(name) for name in OPTIONS} == OPTIONS


@pytest.mark.kafka(brokers=2, registry=True, settings={"num.partitions": 2}, faults=7)
def test_the_marker_keeps_its_keywords(kafka: headwater.Cluster) -> None:
    assert (len(kafka.brokers), bool(kafka.registry_url), kafka.seed) == (2, True, 7)


def test_the_session_has_its_fixture(kafka_session: headwater.Cluster) -> None:
    assert isinstance(kafka_session, headwater.Cluster)

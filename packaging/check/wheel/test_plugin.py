"""The options, the marker and the failure report, as a user's pytest run shows them."""

from pathlib import Path
from xml.etree import ElementTree

import pytest
from clients import PATIENCE_S


@pytest.fixture
def run(pytester, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent))

    def run(code, *options):
        pytester.makepyfile("import pytest\nfrom clients import *\n" + code)
        return pytester.runpytest_subprocess("--strict-markers", "-Werror", *options, timeout=3 * PATIENCE_S)

    return run


def test_markers_override_options(run):
    code = """
def shape(cluster):
    brokers = new_admin(cluster).list_topics(timeout=PATIENCE_S).brokers
    assert cluster.brokers == {it.id: f"{it.host}:{it.port}" for it in brokers.values()}
    settings = [config(cluster, "broker", "1", name) for name in ("num.partitions", "compression.type")]
    return len(brokers), bool(cluster.registry_url), cluster.seed, *settings

def test_options(kafka, kafka_session):
    assert shape(kafka) == shape(kafka_session) == (2, True, 0, "4", "lz4")

@pytest.mark.kafka(brokers=3, registry=False)
class TestMarkers:
    @pytest.mark.kafka(brokers=1, faults=None, settings={"num.partitions": 5})
    def test_closest(self, kafka):
        assert shape(kafka) == (1, False, None, "5", "lz4")
"""
    options = "--kafka-brokers 2 --kafka-registry --kafka-faults 0 --kafka-set num.partitions=4 --kafka-set compression.type=lz4"
    run(code, *options.split()).assert_outcomes(passed=2)


def test_only_the_sessions_cluster_keeps_records(run):
    run("""
@pytest.mark.parametrize("earlier", range(2))
def test_offsets(kafka, kafka_session, earlier):
    assert (produce(kafka), produce(kafka_session)) == (0, earlier)
""").assert_outcomes(passed=2)


@pytest.mark.parametrize("option", ["brokers=0", "brokers=10", "brokers=x", "faults=-1", f"faults={2**64}", "set=x", "set==1"])
def test_a_wrong_option_is_a_usage_error(pytester, option):
    with pytest.raises(pytest.UsageError, match=f"--kafka-{option.split('=')[0]}: expected"):
        pytester.parseconfig(f"--kafka-{option}")


def test_a_wrong_marker_fails_only_its_test(run):
    cases = [
        ("3", "kafka", "unexpected argument 3"),
        ("broker=3", "kafka", "unexpected argument 'broker'"),
        ("brokers=0", "kafka", "invalid value '0' for '--brokers"),
        ("faults=True", "kafka", "invalid value 'True' for '--faults"),
        ("registry='no'", "kafka", "registry must be True or False"),
        ("settings=['a=b']", "kafka", "settings must be a dict"),
        ("settings={'num.partitions': 'many'}", "kafka", "cannot start*num.partitions"),
        ("brokers=3", "kafka_session", "cannot change `kafka_session`"),
        ("", "kafka", "1 passed"),
    ]
    result = run("".join(f"@pytest.mark.kafka({case[0]})\ndef test_{n}({case[1]}): pass\n" for n, case in enumerate(cases)))
    result.assert_outcomes(passed=1, errors=len(cases) - 1)
    result.stdout.fnmatch_lines([f"*{reason}*" for *_, reason in cases])


@pytest.mark.parametrize(("fixture", "workers"), [("kafka", 0), ("kafka", 1), ("kafka_session", 1)])
def test_a_failure_in_any_phase_reports_the_seed_the_faults_and_the_log(run, fixture, workers):
    code = f"""
@pytest.fixture(params=["none", "setup", "call", "teardown"])
def phase(request, {fixture}):
    producer = new_producer({fixture})
    for _ in range(3):
        send(producer)
    {fixture}.create_topic("fails-in-" + request.param)
    assert request.param != "setup"
    yield request.param
    assert request.param != "teardown"

def test_phase(phase):
    assert phase != "call"

def test_without_cluster():
    assert False
"""
    result = run(code, "--kafka-faults=7", f"-n{workers}", "--junitxml=results.xml", "--show-capture=no")
    result.assert_outcomes(passed=2, failed=2, errors=2)
    assert result.stdout.str().count("fault seed: 7") == 3
    for phase in ("setup", "call", "teardown"):
        report = ElementTree.parse("results.xml").find(f".//testcase[@name='test_phase[{phase}]']/*").text
        expected = ["*Kafka cluster*", "*fault seed: 7", "* ms  *Produce*", "end of the log:", f"*fails-in-{phase}*"]
        pytest.LineMatcher(report.splitlines()).fnmatch_lines(expected)

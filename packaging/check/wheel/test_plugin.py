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


SHARED = """
@pytest.fixture(scope="module")
def cluster(kafka_factory):
    with kafka_factory(settings={"num.partitions": 2}) as cluster:
        cluster.create_topic(TOPIC)
        # These requests come only before the first test.
        produce(cluster), produce(cluster)
        yield cluster

@pytest.mark.parametrize("number", range(3))
def test_fails(cluster, number):
    assert len(cluster.brokers) == 2
    producer = new_producer(cluster)
    for _ in range(2):
        send(producer)
    pytest.fail("faults: " + str([it.text.partition(" lost ")[2] for it in cluster.faults()]))

def test_sends_nothing(cluster):
    pass

def test_without_cluster():
    pass
"""


@pytest.mark.parametrize("workers", [0, 2])
def test_each_test_meets_the_same_faults_alone_and_the_run_counts_them(run, workers):
    options = "--kafka-brokers=2", "--kafka-faults=7", "--tb=short"
    whole = run(SHARED, *options, f"-n{workers}")
    whole.assert_outcomes(failed=3, passed=2)
    whole.stdout.fnmatch_lines(["3 of 4 tests met a Kafka fault, and 1 more had no cluster with faults"])
    alone = run(SHARED, *options, "-k", "test_fails and 2")
    [faults] = [line for line in alone.outlines if line.startswith("E   Failed: faults: ['its response to Produce")]
    whole.stdout.fnmatch_lines(["*_ test_fails?2? _*"])
    section = whole.stdout.str().partition("_ test_fails[2] _")[2].partition("end of the log")[0]
    assert faults in section and section.count("lose_response: ") == 1


@pytest.mark.parametrize("workers", [0, 1])
def test_a_run_warns_if_its_options_reach_no_cluster(run, workers):
    code = "import headwater\ndef test_own(): headwater.Cluster().close()"
    result = run(code, "--kafka-brokers=3", "--kafka-faults=7", f"-n{workers}")
    result.stdout.fnmatch_lines(["warning: --kafka-brokers, --kafka-faults reached no cluster: *kafka_factory*"])
    run(code).stdout.no_fnmatch_line("warning*")


def test_a_marker_chooses_the_kinds_of_one_test_on_the_sessions_cluster(run):
    code = """
@pytest.mark.kafka(fault_kinds="refuse")
def test_marked(kafka_session):
    assert "fault kinds: refuse\\n" in kafka_session.report()

@pytest.mark.kafka(fault_kinds="crash")
def test_wrong(kafka_session):
    pass

def test_plain(kafka_session):
    assert "fault kinds: lose_response,refuse\\n" in kafka_session.report()
"""
    result = run(code, "--kafka-faults=7", "--kafka-fault-kinds=all,-expel_member")
    result.assert_outcomes(passed=2, errors=1)
    result.stdout.fnmatch_lines(["*unknown kind of fault `crash`*", "warning: 0 of 2 tests met a Kafka fault"])


def test_a_factory_rejects_a_marker_that_it_ignores_and_names_its_clusters(run):
    result = run("""
@pytest.fixture(scope="module")
def two(kafka_factory): return kafka_factory(), kafka_factory(settings={"num.partitions": 2})
@pytest.mark.kafka(faults=None)
def test_ignored(two): pass
@pytest.mark.kafka(brokers=1, settings={"num.partitions": 2})
def test_matching(two): assert False
""", "--kafka-faults=7")
    result.assert_outcomes(errors=1, failed=1)
    result.stdout.fnmatch_lines(["*cannot change `kafka_factory` with faults: *stop_faults()*", *["*of the factory at 127.0.0.1:*"] * 2])


def test_a_fixture_from_getfixturevalue_gets_a_report_and_kinds_need_a_seed(run):
    code = "def test_first(kafka_session): pass\ndef test_lazy(request): assert not request.getfixturevalue('kafka_session')"
    run(code, "--kafka-fault-kinds=refuse").stdout.fnmatch_lines(["*Kafka cluster of the session*", "warning: *needs --kafka-faults"])

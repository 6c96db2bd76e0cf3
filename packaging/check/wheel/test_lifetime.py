"""A cluster survives threads, forks and interrupts, and leaves nothing behind."""

import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from clients import PATIENCE_S, TOPIC, eventually, produce
from headwater import Cluster, ClusterError

KILLS = 100
PIPE_BYTES = 65536


def processes_in(directory):
    """The other processes with this working directory. A cluster inherits it."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (process / "cwd").readlink() == directory and int(process.name) != os.getpid():
                found.append(int(process.name))
    return found


def wait_until_clean(directory):
    eventually(lambda: not processes_in(directory) and not list(directory.iterdir()))


@pytest.fixture(autouse=True)
def nothing_stays(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    yield
    wait_until_clean(tmp_path)


def run_python(code):
    prelude = "import os, signal, sys, headwater\ncluster = headwater.Cluster()\n"
    subprocess.run([sys.executable, "-c", prelude + code], check=True, timeout=PATIENCE_S, start_new_session=True)


def test_a_cluster_has_one_broker_and_no_registry_or_faults_by_default() -> None:
    with Cluster() as cluster:
        assert (cluster.brokers, cluster.registry_url, cluster.seed) == ({1: cluster.bootstrap_servers}, None, None)


def test_closing_removes_the_data_at_once(tmp_path):
    with Cluster() as cluster:
        assert len(processes_in(tmp_path)) == 2, "the probe sees the cluster and its cleanup process"
        assert list(tmp_path.iterdir())
    assert not list(tmp_path.iterdir())
    cluster.close()
    with pytest.raises(ClusterError, match="closed"):
        cluster.now()


@pytest.mark.parametrize("seed", range(KILLS))
def test_a_killed_test_process_leaves_nothing(tmp_path, seed):
    draw = random.Random(seed)
    phase = draw.choice(["start", "start", "idle", "command", "close"])
    command = [sys.executable, Path(__file__).with_name("cluster_user.py"), draw.choice("1113"), draw.choice(["fork", "none"]), phase]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True) as user:
        assert f"{phase}\n" in user.stdout
        # This only picks the moment, between 0.3 and 300 ms into the phase.
        time.sleep(10 ** draw.uniform(-3.5, -0.5))
        number = draw.choice([signal.SIGKILL, signal.SIGTERM])
        draw.choice([os.kill, os.kill, os.killpg])(user.pid, number)
        assert user.wait() == -number
        # A forked child holds the cluster's pipes until this block ends.
        wait_until_clean(tmp_path)


def test_a_forked_child_neither_ends_the_cluster_nor_keeps_it_open():
    run_python("""
if os.fork() == 0:
    try:
        with cluster:
            cluster.kill()
    except headwater.ClusterError:
        del cluster
        sys.exit(0)
    sys.exit(1)
assert os.wait()[1] == 0
cluster.create_topic("orders")
read, write = os.pipe()
if os.fork() == 0:
    os.close(write)
    os.read(read, 1)
    sys.exit()
cluster.close()
assert cluster._process._child.returncode == 0
""")


def test_ctrl_c_does_not_reach_the_cluster():
    run_python("""
signal.signal(signal.SIGINT, lambda *_: None)
os.killpg(os.getpid(), signal.SIGINT)
cluster.create_topic("orders")
""")


def test_threads_get_their_own_responses_after_the_starting_thread_has_ended():
    def kill(broker):
        with pytest.raises(ClusterError, match=str(broker)):
            cluster.kill(broker)

    with ThreadPoolExecutor() as pool:
        cluster = pool.submit(Cluster).result()
    with cluster, ThreadPoolExecutor(8) as pool:
        list(pool.map(kill, range(100, 300)))


def freeze(cluster):
    child = cluster._process._child
    child.send_signal(signal.SIGSTOP)
    os.waitpid(child.pid, os.WUNTRACED)
    return child


def test_the_response_to_an_interrupted_command_is_skipped(kafka):
    def interrupt(_, frame):
        if frame.f_code.co_name == "select":
            signal.setitimer(signal.ITIMER_REAL, 0)
            raise KeyboardInterrupt

    child = freeze(kafka)
    previous = signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, 0.01, 0.01)
    with pytest.raises(KeyboardInterrupt):
        kafka.create_topic(TOPIC)
    signal.signal(signal.SIGALRM, previous)
    child.send_signal(signal.SIGCONT)
    assert kafka.leader(TOPIC) == 1


def test_closing_ends_the_command_of_another_thread(kafka):
    freeze(kafka)
    with ThreadPoolExecutor() as pool:
        command = pool.submit(kafka.now)
        eventually(lambda: kafka._process.busy)
        kafka.close()
        with pytest.raises(ClusterError, match="closed"):
            command.result()


def test_a_crashed_cluster_reports_its_signal_and_log(kafka, tmp_path):
    kafka.create_topic(TOPIC)
    kafka._process._child.kill()
    wait_until_clean(tmp_path)
    with pytest.raises(ClusterError, match="ended with signal 9"):
        kafka.now()
    assert "signal 9" in kafka.report()
    assert TOPIC in kafka.report()


def test_a_log_that_is_larger_than_a_pipe_blocks_nothing(kafka, tmp_path):
    [log] = tmp_path.glob("*/cluster.log")
    for number in range(250):
        kafka.create_topic(topic := f"{number:x>249}")
    assert log.stat().st_size > PIPE_BYTES
    assert topic in kafka.report()
    assert produce(kafka) == 0
    assert len(kafka.report()) < PIPE_BYTES / 2


def test_a_missing_program_is_named(monkeypatch):
    monkeypatch.setenv("HEADWATER_PLATFORM", "./missing")
    with pytest.raises(ClusterError, match="cannot run .*missing"):
        Cluster()

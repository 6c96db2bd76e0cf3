"""What the rounds of whole systems share: a system's process, an input that keeps growing, and the kills.

The input grows until the last kill is over, so every kill strikes a system that has work left.
The systems' logs go to the standard error.
"""
import subprocess
import threading

from confluent_kafka import Producer

import maven
from harness import equal, run, same_records, say, topic
from processes import CLI, Program, command_line
from processes.cluster import PATIENCE_S


def java(cluster, name):
    return maven.java(cluster.folder, name)


def new_topic(cluster, partitions=3, replicas=3):
    name = topic()
    command_line("-b", cluster.at, "topic", "create", name, "-p", partitions, "--replication-factor", replicas)
    return name


def producer(cluster, settings=None):
    return Producer({"bootstrap.servers": cluster.at, "broker.address.family": "v4", "enable.idempotence": True,
                     "log_level": 0, **(settings or {})})


def committed(cluster, *names):
    """The values that a `read_committed` consumer finds."""
    return run([CLI, "-b", cluster.at, "consume", *names, "--until-end", "--read-committed"]).splitlines()


def open_transactions(cluster):
    return command_line("-b", cluster.at, "transaction", "list", "--state", "Ongoing")["transactions"]


class Input:
    """Calls `write` with 0, 1, 2 and so on, with a pause that limits the rate."""

    def __init__(self, cluster, write, pause_s=0.01):
        self.count, self.error, self.ended = 0, None, threading.Event()
        self.thread = threading.Thread(target=self.feed, args=[write, pause_s], daemon=True)
        self.thread.start()
        cluster.at_end.callback(self.ended.set)

    def feed(self, write, pause_s):
        try:
            while not self.ended.wait(pause_s):
                write(self.count)
                self.count += 1
        except Exception as error:
            say(f"the input has failed: {error}")
            self.error = error

    def end(self):
        """Gives the numbers that were written."""
        self.ended.set()
        self.thread.join(PATIENCE_S)
        equal((self.thread.is_alive(), self.error), (False, None), "the input's thread and its error")
        return range(self.count)


class System(Program):
    """One process that is killed and started again. `output` gives the values that it has committed."""

    patience_s, stop_s, stdin = 2 * PATIENCE_S, PATIENCE_S, subprocess.PIPE

    def __init__(self, cluster, words, output):
        self.cluster, self.output = cluster, output
        super().__init__("the system", words, cluster.folder, cluster.folder / "system.txt")
        cluster.at_end.callback(self.end)

    def wait_for_progress(self):
        """Waits until the output has grown twice, because the first growth may stem from an earlier commit."""
        for _ in range(2):
            before = len(self.wait_until(self.output))
            self.wait_until(lambda: equal(len(self.output()) > before, True, f"more than {before} values"))

    def freeze_when(self, find):
        """Leaves the process frozen at a moment when `find` finds something, and gives that."""
        def attempt():
            assert find(), "the system is not in the midst of its work"
            self.freeze()
            found = None
            try:
                found = find()
            finally:
                if not found:
                    self.thaw()
            assert found, "the system has finished its work before the freeze"
            return found

        return self.wait_until(attempt)

    def kill_in_a_transaction(self):
        self.freeze_when(lambda: open_transactions(self.cluster))
        say("SIGKILL to the system")
        self.kill()

    def survive_a_killed_coordinator(self):
        """Kills the node that coordinates an open transaction. The output must grow before the node returns."""
        node = self.freeze_when(lambda: open_transactions(self.cluster))[0]["coordinator"]
        self.cluster.kill(node)
        self.thaw()
        self.wait_for_progress()
        self.cluster.start(node)

    def must_give(self, wanted, arrange=sorted):
        """Compares the output when no transaction is open, because an open one could hide duplicates."""
        def check():
            equal(open_transactions(self.cluster), [], "open transactions")
            same_records(arrange(self.output()), arrange(wanted), "the output")

        self.wait_until(check)
        say(f"the output has the {len(wanted)} values that were expected")

    def end(self):
        self.kill()
        say(f"the system's log\n{self.said()}")

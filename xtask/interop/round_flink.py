"""Flink copies a topic exactly once while it is killed and cancelled, and while a node is killed."""
import re

from harness import case, contains, equal, main
from processes.cluster import PATIENCE_S
from systems import Input, System, committed, java, new_topic, open_transactions, producer
from under_fire import three_nodes


def newest_checkpoint(cluster):
    files = cluster.folder.glob("checkpoints/*/chk-*/_metadata")
    return max((file.parent for file in files), key=lambda folder: int(folder.name.removeprefix("chk-")))


def cancel(flink):
    flink.process.communicate(b"\n", PATIENCE_S)
    equal(flink.process.returncode, 0, "the exit status of the cancelled job")


def end_between_the_phases(cluster, flink, end):
    """Ends the job when a checkpoint is complete and its transaction is still open. Then restores that checkpoint.

    The next job does not read the records of that transaction again. So they are lost unless it commits the transaction.
    """
    hold, known = cluster.folder / "hold", len(flink.said())
    hold.touch()

    def is_held():
        said = flink.said()[known:]
        held = re.findall(r"holding at checkpoint (\d+)", said)
        assert held, "no task holds"
        contains(said, f"Completed checkpoint {held[0]} ")
        return held[0]

    number = flink.wait_until(is_held)
    end(flink)
    hold.unlink()
    # The sink's transactional ids end with the number of their checkpoint.
    contains([one["transactional_id"].rsplit("-", 1)[1] for one in open_transactions(cluster)], number)
    flink.start(newest_checkpoint(cluster))
    flink.wait_for_progress()


@case
def a_job_survives_kills_and_a_cancellation():
    with three_nodes() as cluster:
        words = java(cluster, "flink")
        original, copy, writer = new_topic(cluster), new_topic(cluster), producer(cluster)
        source = Input(cluster, lambda number: writer.produce(original, str(number), str(number)))
        flink = System(cluster, [*words, "Copy", cluster.at, original, copy], lambda: committed(cluster, copy))
        flink.wait_for_progress()
        flink.kill_in_a_transaction()
        flink.start(newest_checkpoint(cluster))
        flink.wait_for_progress()
        end_between_the_phases(cluster, flink, System.kill)
        end_between_the_phases(cluster, flink, cancel)
        flink.survive_a_killed_coordinator()
        numbers = source.end()
        equal(writer.flush(PATIENCE_S), 0, "unsent records")
        flink.must_give([str(number) for number in numbers])


if __name__ == "__main__":
    main()

"""Spark Structured Streaming reads only committed records while it and a node are killed."""
import json
import os
from pathlib import Path
from urllib.parse import unquote, urlparse

from harness import case, equal, main
from maven import SPARK_OPENS
from processes.cluster import PATIENCE_S
from systems import Input, System, java, new_topic, producer
from under_fire import three_nodes

# Records of one transaction.
RECORDS = 10
# Otherwise Spark takes the address of a network interface.
os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"


def output(cluster):
    """The lines of the files that Spark's log lists. A killed batch leaves other files, which do not count."""
    logs = (cluster.folder / "output/_spark_metadata").glob("[0-9]*")
    # The first line of a log is its version.
    listed = {json.loads(line)["path"] for log in logs for line in log.read_text().splitlines()[1:]}
    return [line for file in listed for line in Path(unquote(urlparse(file).path)).read_text().splitlines()]


def unfinished_batches(cluster):
    """The batches that have their offsets but no output yet. After a kill Spark reads the same offsets again."""
    planned, finished = ({file.stem for file in (cluster.folder / log).glob("[0-9]*")}
                         for log in ["checkpoint/offsets", "output/_spark_metadata"])
    return planned - finished


@case
def a_query_skips_aborted_records_and_survives_kills():
    with three_nodes() as cluster:
        words, name = java(cluster, "spark"), new_topic(cluster)
        writers = {fate: producer(cluster, {"transactional.id": fate}) for fate in ["committed", "aborted"]}
        for writer in writers.values():
            writer.init_transactions(PATIENCE_S)

        def write(number):
            """Writes two transactions whose records interleave."""
            for writer in writers.values():
                writer.begin_transaction()
            for record in range(RECORDS):
                for fate, writer in writers.items():
                    writer.produce(name, f"{fate} {number} {record}", partition=record % 3)
                    equal(writer.flush(PATIENCE_S), 0, "unsent records")
            writers["committed"].commit_transaction(PATIENCE_S)
            writers["aborted"].abort_transaction(PATIENCE_S)

        source = Input(cluster, write, pause_s=0.4)
        spark = System(cluster, [*words, *SPARK_OPENS, "ToFiles", cluster.at, name], lambda: output(cluster))
        spark.wait_for_progress()
        spark.freeze_when(lambda: unfinished_batches(cluster))
        spark.kill()
        spark.start()
        spark.wait_for_progress()
        node = cluster.partitions(name)[0]["leader"]
        cluster.kill(node)
        spark.wait_for_progress()
        cluster.start(node)
        spark.must_give([f"committed {number} {record}" for number in source.end() for record in range(RECORDS)])


if __name__ == "__main__":
    main()

"""Kafka Connect copies a growing file exactly once while its worker and a node are killed."""
import http.client
import json

from brokers import FIRST_PORT
from harness import PATIENCE_S, case, main
from java_tools import SCRATCH, script
from systems import Input, System, committed, new_topic
from under_fire import three_nodes

# No node has this port.
REST_PORT = FIRST_PORT


def worker_settings(cluster):
    converter = "org.apache.kafka.connect.storage.StringConverter"
    settings = {"bootstrap.servers": cluster.at, "group.id": "workers", "listeners": f"http://127.0.0.1:{REST_PORT}",
                "exactly.once.source.support": "enabled", "key.converter": converter, "value.converter": converter,
                "config.storage.topic": "configs", "offset.storage.topic": "offsets", "status.storage.topic": "statuses",
                "plugin.discovery": "service_load",
                # By default the task of a killed worker waits five minutes for that worker.
                "scheduled.rebalance.max.delay.ms": 0}
    file = cluster.folder / "worker.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file


def put_connector(settings):
    connection = http.client.HTTPConnection("127.0.0.1", REST_PORT, timeout=PATIENCE_S)
    try:
        connection.request("PUT", "/connectors/lines/config", json.dumps(settings), {"Content-Type": "application/json"})
        answer = connection.getresponse()
        assert answer.status in (200, 201), answer.read()
    except OSError as error:
        raise AssertionError(f"the worker does not answer: {error}") from error
    finally:
        connection.close()


@case
def a_file_source_survives_kills():
    with three_nodes() as cluster:
        name, file = new_topic(cluster, partitions=1), cluster.folder / "lines.txt"
        lines = cluster.at_end.enter_context(file.open("w"))
        source = Input(cluster, lambda number: print(number, file=lines, flush=True))
        worker = System(cluster, [script("connect-distributed"), worker_settings(cluster)], lambda: committed(cluster, name))
        worker.wait_until(lambda: put_connector({
            "connector.class": "FileStreamSource", "file": str(file), "topic": name, "exactly.once.support": "required",
            "transaction.boundary": "interval", "transaction.boundary.interval.ms": "2000"}))
        worker.wait_for_progress()
        worker.kill_in_a_transaction()
        worker.start()
        worker.wait_for_progress()
        worker.survive_a_killed_coordinator()
        # One partition keeps the order of the file.
        worker.must_give([str(number) for number in source.end()], arrange=list)


if __name__ == "__main__":
    main(SCRATCH.cleanup)

"""Kafka Connect copies a growing file exactly once while its worker and a node are killed."""

from harness import PATIENCE_S, case, main
from java_tools import script
from processes import port_of, send, write_properties
from systems import Input, System, committed, new_topic
from under_fire import three_nodes

REST_PORT = port_of("worker")


def worker_settings(cluster):
    converter = "org.apache.kafka.connect.storage.StringConverter"
    settings = {"bootstrap.servers": cluster.at, "group.id": "workers", "listeners": f"http://127.0.0.1:{REST_PORT}",
                "exactly.once.source.support": "enabled", "key.converter": converter, "value.converter": converter,
                "config.storage.topic": "configs", "offset.storage.topic": "offsets", "status.storage.topic": "statuses",
                "plugin.discovery": "service_load",
                # By default the task of a killed worker waits five minutes for that worker.
                "scheduled.rebalance.max.delay.ms": 0}
    return write_properties(cluster.folder / "worker.properties", settings)


@case
def a_file_source_survives_kills():
    with three_nodes() as cluster:
        name, file = new_topic(cluster, partitions=1), cluster.folder / "lines.txt"
        lines = cluster.at_end.enter_context(file.open("w"))
        source = Input(cluster, lambda number: print(number, file=lines, flush=True))
        worker = System(cluster, [script("connect-distributed"), worker_settings(cluster)], lambda: committed(cluster, name))
        worker.wait_until(lambda: send(REST_PORT, "PUT /connectors/lines/config", {
            "connector.class": "FileStreamSource", "file": str(file), "topic": name, "exactly.once.support": "required",
            "transaction.boundary": "interval", "transaction.boundary.interval.ms": "2000"}, PATIENCE_S))
        worker.wait_for_progress()
        worker.kill_in_a_transaction()
        worker.start()
        worker.wait_for_progress()
        worker.survive_a_killed_coordinator()
        # One partition keeps the order of the file.
        worker.must_give([str(number) for number in source.end()], arrange=list)


if __name__ == "__main__":
    main()

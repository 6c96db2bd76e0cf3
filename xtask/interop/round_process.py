"""The broker as a process: how it starts, stops, dies and comes back, and what it says when it cannot.

Needs the binary (HEADWATER_BROKER); kcat writes and reads.
"""
import errno
import os
import re
import resource
import signal
import socket
import subprocess

from brokers import kcat, read, write
from harness import PATIENCE_S, Skip, case, contains, equal, eventually, main, topic
from processes import Broker, temporary_folder


@case
def says_where_it_listens_and_stores():
    with temporary_folder() as folder, Broker(folder).serving() as broker:
        eventually(lambda: contains(broker.said(), f"127.0.0.1:{broker.port}", f"{folder}/data"))
        equal(broker.stop(), 0)
        # Hints are for a terminal alone.
        equal("headwater topic create" in broker.said(), False)


@case
def a_second_start_finds_everything():
    for number in [signal.SIGTERM, signal.SIGINT]:
        with temporary_folder() as folder:
            name = topic()
            with Broker(folder).serving() as broker:
                write(broker.at, name, 1000)
                equal(broker.stop(number), 0)
            with Broker(folder).serving() as broker:
                equal(len(read(broker.at, name)), 1000)
                write(broker.at, name, 10)
                equal(len(read(broker.at, name)), 1010)
                equal(broker.stop(), 0)


@case
def what_was_acknowledged_survives_a_kill():
    with temporary_folder() as folder:
        name, wanted = topic(), 0
        for turn in range(3):
            with Broker(folder).serving() as broker:
                equal(len(read(broker.at, name)) if wanted else 0, wanted, f"turn {turn}")
                write(broker.at, name, 500, "-X", "enable.idempotence=true", "-z", "lz4")
                wanted += 500
                broker.stop(signal.SIGKILL)
        with Broker(folder).serving() as broker:
            equal(len(read(broker.at, name)), wanted)
            equal(broker.stop(), 0)


@case
def a_kill_in_the_middle_of_writing_loses_nothing_acknowledged():
    with temporary_folder() as folder:
        name = topic()
        with Broker(folder).serving() as broker:
            write(broker.at, name, 1)
            producer = subprocess.Popen(
                ["kcat", "-b", broker.at, "-P", "-t", name, "-p", "0", "-X", "acks=-1", "-v", "-v", "-v",
                 "-X", "message.timeout.ms=3000", "-X", "linger.ms=0", "-X", "batch.num.messages=10"],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            for number in range(3000):
                producer.stdin.write(f"line {number}\n")
            producer.stdin.flush()
            producer.stdin.close()
            said = next(line for line in producer.stdout if "delivered to" in line)
            broker.stop(signal.SIGKILL)
            said += producer.stdout.read()
            producer.wait(timeout=60)
        acknowledged = [int(found) for found in re.findall(r"delivered to partition 0 \(offset (\d+)\)", said)]
        with Broker(folder).serving() as broker:
            kept = len(read(broker.at, name))
            assert kept > max(acknowledged), (kept, max(acknowledged))
            equal(broker.stop(), 0)


@case
def deleted_topics_stay_deleted():
    with temporary_folder() as folder:
        name = topic()
        with Broker(folder).serving() as broker:
            write(broker.at, name, 10)
            from confluent_kafka.admin import AdminClient
            client = AdminClient({"bootstrap.servers": broker.at})
            client.delete_topics([name])[name].result(PATIENCE_S)
            broker.stop(signal.SIGKILL)
        with Broker(folder, "auto.create.topics.enable=false").serving() as broker:
            assert name not in kcat(broker.at, "-L"), "it came back"
            equal(broker.stop(), 0)


@case
def a_folder_belongs_to_one_broker():
    with temporary_folder() as folder, Broker(folder).serving():
        with Broker(folder, name="second") as second:
            assert second.process.wait(PATIENCE_S) not in [0, 101], second.said()
            contains(second.said(), "in use by another")


@case
def a_port_in_use_is_named():
    with temporary_folder() as folder, temporary_folder() as other, Broker(folder).serving() as first:
        with Broker(other) as second:
            assert second.process.wait(PATIENCE_S) not in [0, 101], second.said()
            contains(second.said(), str(first.port))


@case
def an_unknown_key_is_answered_with_the_nearest():
    with temporary_folder() as folder:
        with Broker(folder, "log.retention.mss=1", flags=["--check", "--strict"]) as broker:
            assert broker.process.wait(PATIENCE_S) not in [0, 101]
            contains(broker.said(), "log.retention.mss", "log.retention.ms")
        with Broker(folder, "log.retention.mss=1").serving() as broker:
            equal(broker.stop(), 0)
            contains(broker.said(), "log.retention.mss", "log.retention.ms")


@case
def a_good_configuration_is_checked_and_left_alone():
    with temporary_folder() as folder, Broker(folder, flags=["--check"]) as broker:
        equal(broker.process.wait(PATIENCE_S), 0, broker.said())
        assert not (folder / "data").exists(), "--check made a folder"


@case
def kafkas_own_file_is_taken():
    with temporary_folder() as folder:
        file = folder / "server.properties"
        file.write_text("process.roles=broker,controller\nnode.id=7\nnum.network.threads=3\nnum.partitions=2\n"
                        "controller.quorum.bootstrap.servers=localhost:9093\n"
                        "log.retention.hours=168\noffsets.topic.replication.factor=1\n")
        with Broker(folder, flags=["--config", file]).serving() as broker:
            contains(kcat(broker.at, "-L"), "broker 7 at")
            write(broker.at, "two", 1)
            contains(kcat(broker.at, "-L", "-t", "two"), 'topic "two" with 2 partitions')
            equal(broker.stop(), 0)


@case
def garbage_costs_nothing():
    with temporary_folder() as folder, Broker(folder).serving() as broker:
        for bytes_sent in [b"GET / HTTP/1.1\r\n\r\n", b"\xff" * 64, b"\x7f\xff\xff\xff" + b"x" * 100,
                           b"\x00\x00\x00\x00", b"\x00\x00\x00\x08\x00\x12\x7f\xff\x00\x00\x00\x01",
                           b"\x00\x00\x00\x0a\x03\xe7\x00\x00\x00\x00\x00\x01\xff\xff"]:
            with socket.create_connection(("127.0.0.1", broker.port)) as connection:
                connection.settimeout(PATIENCE_S)
                connection.sendall(bytes_sent)
                try:
                    connection.shutdown(socket.SHUT_WR)
                    while connection.recv(4096):
                        pass
                except OSError as error:
                    # The broker may reset the connection before the shutdown, or after it.
                    if error.errno not in [errno.ENOTCONN, errno.ECONNRESET]:
                        raise
        write(broker.at, "after", 3)
        equal(len(read(broker.at, "after")), 3)
        equal(broker.stop(), 0)
        assert "panicked" not in broker.said(), broker.said()


@case
def ten_thousand_connections_do_nothing():
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most < 11_000:
        raise Skip(f"only {most} open files are allowed")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with temporary_folder() as folder, Broker(folder).serving() as broker:
        # From several loopback addresses, as one has not so many ports to give.
        connections = [socket.create_connection(("127.0.0.1", broker.port), source_address=(f"127.0.1.{n % 4 + 1}", 0))
                       for n in range(10_000)]
        write(broker.at, "among-many", 100)
        equal(len(read(broker.at, "among-many")), 100)
        assert broker.memory_mb() < 100, broker.memory_mb()
        for connection in connections:
            connection.close()
        write(broker.at, "among-many", 100)
        equal(broker.stop(), 0)


@case
def claimed_lengths_cost_nothing():
    with temporary_folder() as folder, Broker(folder).serving() as broker:
        connections = []
        for _ in range(200):
            connections.append(socket.create_connection(("127.0.0.1", broker.port)))
            connections[-1].sendall((100_000_000).to_bytes(4, "big") + b"\x00\x00\x00\x03" + b"x" * 1000)
        write(broker.at, "beside-liars", 100)
        equal(len(read(broker.at, "beside-liars")), 100)
        assert broker.memory_mb() < 100, broker.memory_mb()
        for connection in connections:
            connection.close()
        equal(broker.stop(), 0)


@case
def a_batch_that_swells_costs_bounded_memory():
    from confluent_kafka import Producer
    from confluent_kafka.admin import AdminClient, NewTopic
    with temporary_folder() as folder, Broker(folder).serving() as broker:
        base = {"bootstrap.servers": broker.at, "broker.address.family": "v4"}
        name, admin = topic(), AdminClient(base)
        # The broker must unpack what it stores in another codec.
        admin.create_topics([NewTopic(name, 1, 1, config={"compression.type": "gzip"})])[name].result(PATIENCE_S)
        producer = Producer({**base, "compression.codec": "zstd", "message.max.bytes": 500_000_000,
                             "queue.buffering.max.kbytes": 1_000_000, "message.timeout.ms": 60_000})
        reports = []
        producer.produce(name, bytes(150_000_000), on_delivery=lambda error, _: reports.append(error))
        producer.flush(70)
        equal(len(reports), 1)
        assert broker.memory_mb() < 300, broker.memory_mb()
        write(broker.at, "after", 3)
        equal(len(read(broker.at, "after")), 3)
        equal(broker.stop(), 0)


@case
def a_full_disk_is_an_error_and_loses_nothing():
    with temporary_folder() as folder:
        data = folder / "data"
        data.mkdir()
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", str(data)], capture_output=True)
        if mounted.returncode != 0:
            raise Skip("no file system can be mounted here")
        try:
            with Broker(folder).serving() as broker:
                write(broker.at, "kept", 1000)
                command = ["kcat", "-b", broker.at, "-P", "-t", "flood", "-p", "0", "-X", "acks=-1",
                           "-X", "message.timeout.ms=5000", "-z", "none"]
                flood = "".join(os.urandom(4000).hex() + "\n" for _ in range(3000))
                done = subprocess.run(command, input=flood, capture_output=True, text=True, timeout=90)
                assert "Delivery failed" in done.stderr or done.returncode != 0, done.stderr[-500:]
                assert broker.process.poll() is None, broker.said()[-1000:]
                # A full disk may have no room for indexes and checkpoints.
                broker.stop(verify=False)
            subprocess.run(["mount", "-o", "remount,size=64m", str(data)], check=True)
            with Broker(folder).serving() as broker:
                equal(len(read(broker.at, "kept")), 1000)
                write(broker.at, "kept", 10)
                equal(broker.stop(), 0)
        finally:
            subprocess.run(["umount", "-l", str(data)], check=False)


if __name__ == "__main__":
    main()

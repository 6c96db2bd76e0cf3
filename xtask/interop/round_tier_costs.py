"""Measures tiered storage. It prints the figures, and judges none. Use a release build on an idle machine.

One broker, SeaweedFS and the client share the cores and the disk. Each figure is the median of seven runs that take turns.
RECORDS in the environment shortens a run.
"""
import os
import statistics
import time

from harness import case, equal, eventually, main, run, say
from processes import command_line, temporary_folder
from tiers import Prefix, assert_only_remote, create_tiered, partitions

RUNS, RECORD_BYTES = 7, 1_000
READ_RECORDS = int(os.environ.get("RECORDS", "400000"))
RECORDS_A_SECOND, PRODUCE_S = READ_RECORDS // 20, 10
SEGMENT_BYTES = max(1 << 20, READ_RECORDS * RECORD_BYTES // 12)


@case
def a_cold_remote_read() -> None:
    prefix, reads, downloads = Prefix(), [], []
    with temporary_folder() as folder:
        with prefix.broker(folder) as broker:
            create_tiered(broker.at, "old", 1, "local.retention.bytes=0", f"segment.bytes={SEGMENT_BYTES}")
            command_line("-b", broker.at, "perf", "produce", "old", "-n", READ_RECORDS, "-s", RECORD_BYTES)
            eventually(lambda: assert_only_remote(broker.at, "old", READ_RECORDS))
            objects = [word for key in prefix.segments(broker.at, "old") for word in ["-o", "/dev/null", prefix.url(key)]]
            broker.stop()
        for _ in range(RUNS):
            began = time.monotonic()
            prefix.curl(*objects)
            downloads.append(time.monotonic() - began)
            # A new process has an empty cache.
            with prefix.broker(folder) as broker:
                eventually(lambda: assert_only_remote(broker.at, "old", READ_RECORDS))
                began = time.monotonic()
                # librdkafka pauses for a second whenever its queue is full, so the queue takes all records.
                read = run(["kcat", "-C", "-q", "-b", broker.at, "-t", "old", "-p", "0", "-o", "0", "-c", str(READ_RECORDS), "-f", ".",
                            "-X", f"queued.min.messages={READ_RECORDS}", "-X", "queued.max.messages.kbytes=2000000"])
                reads.append(time.monotonic() - began)
                equal(len(read), READ_RECORDS, "records")
                broker.stop()
    read, download = statistics.median(reads), statistics.median(downloads)
    say(f"figure: a consumer reads {READ_RECORDS * RECORD_BYTES / 1e6:.0f} MB from the bucket in {read:.2f} s, and curl in "
        f"{download:.2f} s: {read / download:.2f} times as long")


@case
def the_latency_of_producers_beside_uploads() -> None:
    with temporary_folder() as folder, Prefix().broker(folder) as broker:
        segments, kept = f"segment.bytes={SEGMENT_BYTES}", 4 * SEGMENT_BYTES
        create_tiered(broker.at, "tiered", 1, segments, f"local.retention.bytes={kept}")
        command_line("-b", broker.at, "topic", "create", "plain", "-p", 1, "--config", segments, "--config", f"retention.bytes={kept}")
        p99: dict[str, list[float]] = {"plain": [], "tiered": []}
        for _ in range(RUNS):
            for name, found in p99.items():
                report = command_line("-b", broker.at, "perf", "produce", name, "-n", RECORDS_A_SECOND * PRODUCE_S,
                                      "-s", RECORD_BYTES, "--rate", RECORDS_A_SECOND)
                found.append(report["latency_ms"]["p99"])
                eventually(lambda: equal(partitions(broker.at, "tiered")[0]["pending_bytes"], 0, "bytes that wait for their upload"))
        uploaded = partitions(broker.at, "tiered")[0]["remote_bytes"]
        assert uploaded > RUNS * RECORDS_A_SECOND * PRODUCE_S * RECORD_BYTES - 2 * SEGMENT_BYTES, f"only {uploaded} bytes are uploaded"
    plain, tiered = (statistics.median(found) for found in p99.values())
    say(f"figure: at {RECORDS_A_SECOND * RECORD_BYTES / 1e6:.0f} MB/s, p99 is {tiered:.1f} ms with uploads and {plain:.1f} ms without: "
        f"{100 * (tiered / plain - 1):+.0f} %; all runs: {p99}")


if __name__ == "__main__":
    main()

"""librdkafka's own test of compaction (0077), which wants segments of 10,000 bytes."""
import os
from pathlib import Path

from harness import case, equal, main, run
from processes import Broker, temporary_folder


@case
def librdkafka_reads_what_compaction_left_it():
    suite, kafka = Path(os.environ["APACHE_KAFKA"]).with_name("librdkafka-suite"), Path(os.environ["KAFKA_HOME"])
    with temporary_folder() as folder:
        stand_in = folder / "kafka"
        (stand_in / "bin").mkdir(parents=True)
        (stand_in / "libs").symlink_to(kafka / "libs")
        (stand_in / "bin" / "kafka-topics.sh").symlink_to(Path(__file__).with_name("kafka-topics.sh"))
        os.environ["KAFKA_PATH"] = str(stand_in)
        settings = ["log.segment.bytes.min=10000", "log.cleaner.backoff.ms=200", "group.initial.rebalance.delay.ms=0"]
        with Broker(folder, *settings).serving() as broker:
            run([suite, "run", "--bootstrap", broker.at, "--set", "0077", "--limit", "150", "--out", folder / "out"],
                timeout=200)
            equal(broker.stop(), 0)


if __name__ == "__main__":
    main()

"""Runs Apache Kafka's own tools, from the folder that KAFKA_HOME names."""
import json
import os
from pathlib import Path

from harness import SCRATCH, bootstrap, run

HOME = Path(os.environ["KAFKA_HOME"])


# A hundred virtual machines are started here. Most of what that costs is the same classes loaded
# and compiled again, so the first one leaves them for the others, and none optimises.
CLASSES = SCRATCH / "classes.jsa"


def script(name):
    """The path of a tool. This also sets the options of the next virtual machine."""
    share = "SharedArchiveFile" if CLASSES.exists() else "ArchiveClassesAtExit"
    os.environ["JDK_JAVA_OPTIONS"] = f"-XX:TieredStopAtLevel=1 -XX:{share}={CLASSES}"
    return str(HOME / "bin" / f"{name}.sh")


def tool(name, *words, text_in=None, fails=False):
    found = run([script(name), *words], text_in, fails, timeout=120)
    return "".join(line for line in found.splitlines(True) if "JDK_JAVA_OPTIONS" not in line)


def at(name, *words, **named):
    return tool(name, "--bootstrap-server", bootstrap(), *words, **named)


def reassignment(name, replicas):
    """The words that give kafka-reassign-partitions a plan. `replicas` has a list for each partition."""
    plan = SCRATCH / "plan.json"
    moves = [{"topic": name, "partition": partition, "replicas": ids} for partition, ids in enumerate(replicas)]
    plan.write_text(json.dumps({"version": 1, "partitions": moves}))
    return ["--reassignment-json-file", str(plan)]

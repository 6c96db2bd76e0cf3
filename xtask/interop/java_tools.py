"""Runs Apache Kafka's own tools, from the folder that KAFKA_HOME names."""
import os
import tempfile
from pathlib import Path

from harness import bootstrap, run

HOME = Path(os.environ["KAFKA_HOME"])


# A hundred virtual machines are started here. Most of what that costs is the same classes loaded
# and compiled again, so the first one leaves them for the others, and none optimises.
SCRATCH = tempfile.TemporaryDirectory()
CLASSES = Path(SCRATCH.name) / "classes.jsa"


def tool(name, *words, text_in=None, fails=False):
    share = "SharedArchiveFile" if CLASSES.exists() else "ArchiveClassesAtExit"
    os.environ["JDK_JAVA_OPTIONS"] = f"-XX:TieredStopAtLevel=1 -XX:{share}={CLASSES}"
    found = run([str(HOME / "bin" / f"{name}.sh"), *words], text_in, fails, timeout=120)
    return "".join(line for line in found.splitlines(True) if "JDK_JAVA_OPTIONS" not in line)


def at(name, *words, **named):
    return tool(name, "--bootstrap-server", bootstrap(), *words, **named)

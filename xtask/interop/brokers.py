"""Brokers of our own that a round starts, kills and starts again, and kcat to write and read with.

The binary is named by HEADWATER_BROKER. Ports are those after the one that the round is given, whose
broker is left alone.
"""
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from harness import PATIENCE_S, Skip, bootstrap, run

BINARY = os.environ.get("HEADWATER_BROKER")
CLI = os.environ.get("HEADWATER_CLI")
FIRST_PORT = int(bootstrap().rsplit(":", 1)[1]) + 5
# Version 0, with its length prefix.
API_VERSIONS = bytes([0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0])


def clean_environment():
    return {key: value for key, value in os.environ.items() if not key.startswith("HEADWATER_")}


def answers(port):
    """Whether a broker answers a request on this port."""
    try:
        with socket.create_connection(("127.0.0.1", port), PATIENCE_S) as probe:
            probe.sendall(API_VERSIONS)
            return bool(probe.recv(4096))
    except OSError:
        return False


class Broker:
    """One process on a folder; its output is kept."""

    def __init__(self, folder, *words, port=FIRST_PORT):
        if not BINARY:
            raise Skip("HEADWATER_BROKER names no binary")
        self.port, self.at = port, f"127.0.0.1:{port}"
        self.data = Path(folder) / "data"
        self.output = open(Path(folder) / "output.txt", "a+", encoding="utf-8", errors="replace")
        self.process = subprocess.Popen(
            [BINARY, "--set", f"listeners=PLAINTEXT://{self.at}", "--set", f"log.dirs={folder}/data",
             "--set", "metrics.listener=", *words],
            stdin=subprocess.DEVNULL, stdout=self.output, stderr=self.output, cwd=folder,
            env=clean_environment())

    def serving(self):
        """Waits for an answer, because a broker opens its ports before it locks and recovers its folders.

        A member of a cluster answers only when it has joined, so start a majority first.
        """
        end = time.monotonic() + PATIENCE_S
        while time.monotonic() < end and self.process.poll() is None:
            if answers(self.port):
                return self
            time.sleep(0.01)
        said = self.said()
        # `with` has not taken the broker yet, and the next case needs its port.
        self.__exit__()
        raise AssertionError(f"it does not answer: {said[-1000:]}")

    def said(self):
        self.output.seek(0)
        return self.output.read()

    def stop(self, number=signal.SIGTERM, verify=True):
        """Gives the exit code. A clean stop must leave nothing for `headwater log verify` to find."""
        self.process.send_signal(number)
        status = self.process.wait(PATIENCE_S)
        if status == 0 and verify and CLI:
            done = subprocess.run([CLI, "log", "verify", self.data], capture_output=True, text=True,
                                  env=clean_environment(), timeout=120)
            assert done.returncode == 0, f"log verify after a clean stop: {done.stdout}{done.stderr}"
        return status

    def memory_mb(self, field="VmHWM"):
        """What the process has resident (VmRSS), or had at most (VmHWM)."""
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(rf"{field}:\s+(\d+)", status).group(1)) // 1000

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.output.close()


class Folder:
    """A folder for one case."""

    def __enter__(self):
        self.path = tempfile.mkdtemp(prefix="headwater-process-")
        return self.path

    def __exit__(self, *_):
        shutil.rmtree(self.path, ignore_errors=True)


def kcat(at, *words, **named):
    return run(["kcat", "-b", at, "-X", "broker.address.family=v4", *words], **named)


def write(at, name, count, *words):
    text = "".join(f"record {number}\n" for number in range(count))
    kcat(at, "-P", "-t", name, "-p", "0", "-X", "acks=-1", *words, text_in=text)


def read(at, name):
    return kcat(at, "-C", "-t", name, "-p", "0", "-e", "-q", "-o", "beginning").splitlines()

"""Runs commands, waits, and talks to the nodes as a client does."""

import base64
import http.client
import json
import ssl
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGING = ROOT / "packaging"
# Only a check that fails waits this long.
PATIENCE_S = 180
START = time.monotonic()

# For each service but the console: its port, and a path that needs a login.
SERVICES = {8081: "/subjects", 8082: "/topics", 8083: "/connectors", 8088: "/info"}
CONSOLE = 9021


class Failed(Exception):
    """A command has failed. The text has its output."""


def step(text: str) -> None:
    print(f"{time.monotonic() - START:5.1f} s  {text}")


def run(*words: str | Path, stdin: str = "", seconds: int = PATIENCE_S) -> str:
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=seconds, check=False)
    if done.returncode != 0:
        raise Failed(f"{' '.join(map(str, words[-8:]))}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def rejected(reason: str, action: Callable[..., object], *arguments: object) -> None:
    try:
        action(*arguments)
    except Failed as failure:
        assert reason in str(failure).partition("\n")[2], f"expected {reason!r}: {failure}"
    else:
        raise AssertionError(f"accepted despite {reason!r}: {arguments}")


def retry(action: Callable[..., object], *arguments: object) -> None:
    end = time.monotonic() + PATIENCE_S
    while True:
        try:
            action(*arguments)
        except (Failed, OSError, http.client.HTTPException):
            if time.monotonic() > end:
                raise
            time.sleep(0.5)
        else:
            return


def fetch(connection: http.client.HTTPConnection, path: str, headers: dict[str, str], body: object = None) -> str:
    try:
        if body is None:
            connection.request("GET", path, None, headers)
        else:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json", **headers})
        answer = connection.getresponse()
        text = answer.read().decode()
    finally:
        connection.close()
    if answer.status >= 300:
        raise Failed(f"{connection.host}:{connection.port}{path}\nstatus {answer.status}: {text}")
    return text


def get(host: str, port: int, path: str) -> str:
    return fetch(http.client.HTTPConnection(host, port, timeout=10), path, {})


@dataclass
class User:
    """A SCRAM user. Each connection checks the node's certificate and its name."""

    cli: Path
    ca: Path
    name: str
    password: str

    def kafka(self, server: str, command: str, stdin: str = "") -> str:
        settings = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.ca,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": self.name,
            "sasl.password": self.password,
        }
        options = [f"-X{name}={value}" for name, value in settings.items()]
        return run(self.cli, *options, "-b", server, "--timeout", "2m", *command.split(), stdin=stdin)

    def https(self, host: str, port: int, path: str, body: object = None) -> str:
        connection = http.client.HTTPSConnection(host, port, timeout=60, context=ssl.create_default_context(cafile=self.ca))
        login = base64.b64encode(f"{self.name}:{self.password}".encode()).decode()
        return fetch(connection, path, {} if port == CONSOLE else {"Authorization": f"Basic {login}"}, body)

    def console(self, host: str) -> None:
        self.https(host, CONSOLE, "/api/session.login", {"user": self.name, "password": self.password})

    def log_in_everywhere(self, host: str) -> None:
        """Kafka and each service take the password, and reject another."""
        wrong = User(self.cli, self.ca, self.name, "wrong")
        retry(self.kafka, f"{host}:9092", "user list")
        rejected("login", wrong.kafka, f"{host}:9092", "user list")
        for port, path in SERVICES.items():
            retry(self.https, host, port, path)
            rejected("status 401", wrong.https, host, port, path)
        retry(self.console, host)
        rejected("password is wrong", wrong.console, host)

    def check_acls(self, host: str) -> None:
        """A new user without ACLs can log in, and can change nothing."""
        self.kafka(f"{host}:9092", "user set alice --password-file -", "wonderland")
        alice = User(self.cli, self.ca, "alice", "wonderland")
        retry(alice.https, host, 8081, "/subjects")
        rejected("AUTHORIZATION_FAILED", alice.kafka, f"{host}:9092", "topic create hers")
        rejected("status 403", alice.https, host, 8081, "/subjects/hers-value/versions", {"schema": '"int"'})

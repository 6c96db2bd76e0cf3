"""Stands in for a container engine, so that a node's settings run unchanged.

Each container has its own network namespace on one bridge. Its root is read-only, and has only the programs, their
libraries and the mounts. All names resolve through one hosts file.
"""

import json
import os
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from support import PATIENCE_S, run

# A container's IPv6 address is this prefix and its IPv4 address.
IPV6_PREFIX = "fd75::"


@dataclass
class Spec:
    name: str
    command: list[str]
    variables: dict[str, str]
    # The source of each path in the container.
    writable: dict[str, Path] = field(default_factory=dict)
    read_only: dict[str, Path] = field(default_factory=dict)


def directory(name: str) -> Path:
    path = Path(name).resolve()
    path.mkdir(parents=True, exist_ok=True)
    return path


class Engine:
    """Needs private network and mount namespaces."""

    def __init__(self, programs: Path) -> None:
        assert not run("ip", "-oneline", "address"), "this network namespace is in use"
        self.programs = programs
        self.cli = programs / "headwater"
        self.addresses: dict[str, str] = {}
        self.running: dict[str, tuple[subprocess.Popen[bytes], int]] = {}
        self.etc = directory("etc")
        (self.etc / "hosts").write_text("127.0.0.1 localhost\n")
        (self.etc / "host.conf").write_text("multi on\n")
        (self.etc / "nsswitch.conf").write_text("hosts: files\n")
        run("mount", "--no-mtab", "--bind", self.etc / "hosts", "/etc/hosts")
        # `ip netns` keeps its names below /run.
        run("mount", "--no-mtab", "-t", "tmpfs", "names", "/run")
        bridge = "link set lo up\nlink add hub type bridge\naddress add 10.0.0.1/24 dev hub\nlink set hub up\n"
        run("ip", "-batch", "-", stdin=f"{bridge}address add {IPV6_PREFIX}10.0.0.1/64 dev hub nodad\n")

    def add_name(self, container: str, name: str) -> None:
        line = f"{self.address(container)} {name}\n"
        if line not in (self.etc / "hosts").read_text():
            with (self.etc / "hosts").open("a") as hosts:
                hosts.write(line)

    def forget_names(self, ending: str = ".svc") -> None:
        lines = (self.etc / "hosts").read_text().splitlines()
        (self.etc / "hosts").write_text("".join(f"{line}\n" for line in lines if not line.endswith(ending)))

    def address(self, container: str) -> str:
        if container not in self.addresses:
            number = len(self.addresses) + 2
            self.addresses[container] = f"10.0.0.{number}"
            outside = (
                f"netns add {container}\nlink add veth{number} type veth peer name eth0 netns {container}\n"
                f"link set veth{number} master hub up\n"
            )
            inside = f"link set lo up\naddress add 10.0.0.{number}/24 dev eth0\nlink set eth0 up\n"
            inside += f"address add {IPV6_PREFIX}10.0.0.{number}/64 dev eth0 nodad\n"
            run("ip", "-batch", "-", stdin=outside)
            run("ip", "-netns", container, "-batch", "-", stdin=inside)
        return self.addresses[container]

    def sandbox(self, spec: Spec) -> list[str]:
        words = ["ip", "netns", "exec", spec.name, "bwrap", "--unshare-user", "--uid", "10001", "--gid", "10001"]
        words += ["--unshare-uts", "--hostname", spec.name, "--clearenv", "--chdir", "/", "--dev", "/dev"]
        files = {f"/{name}": self.programs / name for name in ["headwater", "headwater-platform"]}
        files |= {f"/etc/{file.name}": file for file in self.etc.iterdir()}
        files |= {path: Path(path) for path in ["/proc", "/lib", "/lib64", "/usr/share/zoneinfo"] if Path(path).exists()}
        for option, mounts in [("--ro-bind", files | spec.read_only), ("--bind", spec.writable)]:
            for path, source in mounts.items():
                words += [option, str(source), path]
        for name, value in spec.variables.items():
            words += ["--setenv", name, value]
        return [*words, "--remount-ro", "/"]

    def start(self, spec: Spec) -> None:
        self.address(spec.name)
        reader, writer = os.pipe()
        command = [*self.sandbox(spec), "--info-fd", str(writer), *spec.command]
        with Path(f"{spec.name}.log").open("a") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[writer])
        os.close(writer)
        with os.fdopen(reader) as info:
            self.running[spec.name] = process, json.load(info)["child-pid"]

    def execute(self, spec: Spec, *command: str) -> str:
        self.check_alive()
        return run(*self.sandbox(spec), *command)

    def check_alive(self) -> None:
        for name, (process, _) in self.running.items():
            assert process.poll() is None, f"{name} has ended with the exit code {process.returncode}"

    def stop(self, name: str) -> None:
        self.check_alive()
        os.kill(self.running[name][1], signal.SIGTERM)
        self.wait(name)

    def wait(self, name: str) -> None:
        process, _ = self.running.pop(name)
        assert process.wait(PATIENCE_S) == 0, f"{name} has not stopped cleanly"

    def kill_all(self) -> None:
        for process, pid in self.running.values():
            if process.poll() is None:
                os.kill(pid, signal.SIGKILL)
                process.wait()
        self.running.clear()

"""Starts a cluster for Apache Kafka's Java tests: `java_cluster.py BROKER NODES FOLDER`.

The suite writes FOLDER/node-ID.properties for each node. This adds the quorum, and stops all nodes at SIGTERM.
"""
import json
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path


def controller_ports(folder, nodes):
    """A free port for each node. A test that restarts its cluster gets the same ports again."""
    kept = folder / "controller-ports.json"
    if not kept.exists():
        listeners = [socket.create_server(("127.0.0.1", 0)) for _ in nodes]
        kept.write_text(json.dumps({node: one.getsockname()[1] for node, one in zip(nodes, listeners)}))
        for one in listeners:
            one.close()
    return json.loads(kept.read_text())


def start(binary, file, port, voters):
    clients = re.search(r"^listeners=(.*)", file.read_text(), re.MULTILINE).group(1).replace("\\", "")
    settings = [f"listeners={clients},CONTROLLER://127.0.0.1:{port}", "controller.listener.names=CONTROLLER",
                f"controller.quorum.voters={voters}", "metrics.listener="]
    words = [word for setting in settings for word in ["--set", setting]]
    # The suite kills this script when a test runs out of time. Then the nodes must end too.
    return subprocess.Popen(["setpriv", "--pdeathsig", "KILL", binary, "--config", file, *words])


def main():
    binary, folder = sys.argv[1], Path(sys.argv[3])
    files = {file.stem.removeprefix("node-"): file for file in sorted(folder.glob("node-*.properties"))}
    ports = controller_ports(folder, files)
    voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in ports.items())
    nodes = [start(binary, file, ports[node], voters) for node, file in files.items()]
    signal.signal(signal.SIGTERM, lambda *_: [node.terminate() for node in nodes])
    statuses = [node.wait() for node in nodes]
    sys.exit(1 if any(statuses) else 0)


if __name__ == "__main__":
    main()

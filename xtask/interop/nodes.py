"""Three nodes of our own that form a cluster, and questions about it to our command line."""
from brokers import FIRST_PORT, Broker
from folders import command_line

# Each node's controller has the port behind this one.
PORTS = {node: FIRST_PORT + 10 * node for node in [1, 2, 3]}


def settings_of(node):
    port, controllers = PORTS[node], ",".join(f"127.0.0.1:{one + 1}" for one in PORTS.values())
    return {"node.id": node, "controller.quorum.bootstrap.servers": controllers,
            "controller.quorum.auto.join.enable": "true", "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}"}


def member(folder, node, settings=None):
    home = folder / f"node-{node}"
    home.mkdir(exist_ok=True)
    words = [word for key, value in (settings or settings_of(node)).items() for word in ["--set", f"{key}={value}"]]
    return Broker(home, *words, port=PORTS[node])


def partitions(at, name):
    return command_line("-b", at, "topic", "describe", name)["topics"][0]["partitions"]


def quorum(at):
    return command_line("-b", at, "quorum", "describe")


def roles(at):
    return sorted(one["role"] for one in quorum(at)["members"])

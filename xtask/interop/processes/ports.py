"""Gives out ports. The runner keeps those after the port of `--bootstrap` free for the round."""
import socket
import threading

from harness import bootstrap

_lock = threading.Lock()
_given: dict[str, range] = {}


def start_ports_at(port: int) -> None:
    """For a script that has no `--bootstrap`."""
    _given[""] = range(port, port)


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def port_of(name: str, count: int = 1) -> int:
    """The first of `count` adjacent ports. A name keeps its ports, so a process that starts again has the same address."""
    with _lock:
        if not _given:
            start_ports_at(int(bootstrap().rpartition(":")[2]) + 5)
        if name not in _given:
            first = max(it.stop for it in _given.values())
            while not all(map(is_free, range(first, first + count))):
                first += 1
            _given[name] = range(first, first + count)
        return _given[name].start


def address_of(name: str) -> str:
    return f"127.0.0.1:{port_of(name)}"

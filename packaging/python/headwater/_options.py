"""The plug-in's options. A project may have options with the same names, and then keeps them."""

from __future__ import annotations

import os
from argparse import ArgumentTypeError
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import pytest

BROKERS_MAX = 9
PORT_MAX = 2**16 - 1
ID_MAX = 2**31 - 1
SEED_MAX = 2**64 - 1


def number(lowest: int, highest: int) -> dict[str, Any]:
    def parse(text: str) -> int:
        if not text.isdecimal() or not lowest <= int(text) <= highest:
            raise ArgumentTypeError(f"expected a number from {lowest} to {highest}, not {text!r}")
        return int(text)

    return {"type": parse, "metavar": "N"}


def parse_setting(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not name or not separator:
        raise ArgumentTypeError(f"expected KEY=VALUE, not {text!r}")
    return name, value


SWITCH = {"action": "store_true", "default": False}
# Each key but `set` is an argument of `Cluster`.
OPTIONS: dict[str, dict[str, Any]] = {
    "brokers": {**number(1, BROKERS_MAX), "default": 1, "help": "the number of brokers (default: 1)"},
    "registry": {**SWITCH, "help": "also start a schema registry"},
    "connect": {**SWITCH, "help": "also start a Connect worker"},
    "sql": {**SWITCH, "help": "also start a SQL server"},
    "sasl": {**SWITCH, "help": "require SASL/PLAIN"},
    "tls": {**SWITCH, "help": "require TLS"},
    "port": {**number(1, PORT_MAX), "help": "the first broker's port (default: a free one)"},
    "first_broker_id": {**number(0, ID_MAX), "help": "the first broker's id (default: 1)"},
    "set": {"metavar": "KEY=VALUE", "type": parse_setting, "action": "append", "default": [], "help": "a broker setting (repeatable)"},
    "auto_topics": {"choices": ["kafka", "instant"], "help": "when an automatic topic appears (default: kafka with faults, otherwise instant)"},
    "faults": {**number(0, SEED_MAX), "metavar": "SEED", "help": "inject faults that a correct application survives"},
    "fault_kinds": {"metavar": "LIST", "help": "the kinds of seeded faults, such as all,-restart"},
}


def flag(name: str, prefix: str = "kafka") -> str:
    return f"--{prefix}-{name.replace('_', '-')}"


def add(parser: pytest.Parser) -> None:
    """Adds each option as --headwater-NAME, and as --kafka-NAME if that is free."""
    # pytest has no public way to ask for the names.
    groups = [*getattr(parser, "_groups", []), getattr(parser, "_anonymous", None)]
    taken = {name for group in groups for option in getattr(group, "options", []) for name in option.names()}
    group = parser.getgroup("headwater", "Kafka test cluster")
    for name, attributes in OPTIONS.items():
        if free := [it for it in (flag(name, "headwater"), flag(name)) if it not in taken]:
            group.addoption(*free, dest=f"headwater_cluster_{name}", **attributes)


def release_names(config: pytest.Config) -> None:
    """Lets a conftest.py that is loaded later add the same names. From version 9 on, pytest would reject them."""
    optparser = getattr(getattr(config, "_parser", None), "optparser", None)
    actions = getattr(optparser, "_option_string_actions", {})
    for name, action in list(actions.items()):
        if action.dest.startswith("headwater_cluster_"):
            del actions[name]


def without_values(paths: list[str], arguments: list[str]) -> list[str]:
    """Until the options exist, pytest takes their values for paths, and would then ignore `testpaths`."""
    flags = {flag(name, prefix) for name in OPTIONS for prefix in ("kafka", "headwater")}
    values = {value for before, value in zip(arguments, arguments[1:]) if before in flags}
    return [path for path in paths if path not in values or os.path.exists(path.partition("::")[0])]


def given(config: pytest.Config) -> dict[str, Any]:
    """The options that differ from their defaults."""
    defaults = {name: attributes.get("default") for name, attributes in OPTIONS.items()}
    values = {name: config.getoption(f"headwater_cluster_{name}", default) for name, default in defaults.items()}
    return {name: value for name, value in values.items() if value != defaults[name]}

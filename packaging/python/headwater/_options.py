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
    "auto_topics": {"choices": ["kafka", "instant"], "help": "when an automatic topic appears (default: kafka)"},
    "faults": {**number(0, SEED_MAX), "metavar": "SEED", "help": "inject faults that a correct application survives"},
    "fault_kinds": {"metavar": "LIST", "help": "the kinds of seeded faults, such as all,-restart"},
}
# Projects read these from `config.option.kafka_NAME`.
PUBLIC = {f"kafka_{name}": name for name in ("brokers", "registry", "set", "faults")}


def flag(name: str, prefix: str = "kafka") -> str:
    return f"--{prefix}-{name.replace('_', '-')}"


def private(name: str) -> str:
    return f"headwater_cluster_{name}"


def existing(parser: pytest.Parser) -> list[Any]:
    """pytest has no public way to ask for the options."""
    groups = [*getattr(parser, "_groups", []), getattr(parser, "_anonymous", None)]
    return [option for group in groups for option in getattr(group, "options", [])]


def add(parser: pytest.Parser) -> None:
    """Adds each option as --headwater-NAME, and as --kafka-NAME if that is free."""
    taken = {name for option in existing(parser) for name in (*option.names(), option.dest)}
    group = parser.getgroup("headwater", "Kafka test cluster")
    for name, attributes in OPTIONS.items():
        public = f"kafka_{name}"
        if is_public := public in PUBLIC and not {flag(name), public} & taken:
            owned(parser).add(public)
        if free := [it for it in (flag(name, "headwater"), flag(name)) if it not in taken]:
            group.addoption(*free, dest=public if is_public else private(name), **attributes)


def owned(parser: pytest.Parser) -> set[str]:
    """The public destinations that hold our values."""
    names: set[str] = vars(parser).setdefault("headwater_destinations", set())
    return names


def release_names(config: pytest.Config) -> None:
    """Lets a conftest.py that is loaded later add the same names, and gives it its own defaults."""
    parser: Any = config._parser
    group, process = parser.getgroup("headwater"), parser.processoption
    ours = owned(parser) | set(map(private, OPTIONS))
    # From version 9 on, pytest would reject the flags and the destinations.
    group.options[:] = [option for option in group.options if option.dest not in ours]
    actions = getattr(getattr(parser, "optparser", None), "_option_string_actions", {})
    for name, action in list(actions.items()):
        if action.dest in ours:
            del actions[name]

    def hand_over(option: Any) -> None:
        if option.dest in owned(parser):
            owned(parser).remove(option.dest)
            setattr(config.option, private(PUBLIC[option.dest]), vars(config.option).pop(option.dest))
        process(option)

    parser.processoption = hand_over


def without_ours(parser: pytest.Parser, arguments: list[str]) -> list[str]:
    """Until our options exist, pytest takes their values for paths, and may then overlook the real ones."""
    taken = {name for option in existing(parser) for name in option.names()}
    flags = {flag(name, prefix): it for name, it in OPTIONS.items() for prefix in ("kafka", "headwater") if flag(name, prefix) not in taken}
    with_value = {name for name, attributes in flags.items() if attributes.get("action") != "store_true"}

    def is_ours(before: str, argument: str) -> bool:
        # A project's own flag of that name may take no value.
        is_value = before in with_value and not argument.startswith("-") and not os.path.exists(argument.partition("::")[0])
        return is_value or argument.partition("=")[0] in flags

    texts = [str(it) for it in arguments]
    return [argument for before, argument in zip(["", *texts], texts) if not is_ours(before, argument)]


def given(config: pytest.Config) -> dict[str, Any]:
    """The options that differ from their defaults."""
    defaults = {name: attributes.get("default") for name, attributes in OPTIONS.items()}
    public = {PUBLIC[it]: it for it in owned(config._parser)}
    values = {name: config.getoption(public.get(name, private(name)), default) for name, default in defaults.items()}
    return {name: value for name, value in values.items() if value != defaults[name]}

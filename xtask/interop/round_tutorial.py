"""Runs the commands of docs/getting-started/demo.md and tutorial.md in their order, with other ports and directories.

A block of `text` is the output of the block before it. The round repeats such a block until the output is right, because queries and
connectors need time.
HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from harness import LONG_PATIENCE_S, case, equal, eventually, main, run
from lake.readers import EXTENSIONS, extension_file
from processes import CLI, PLATFORM, SERVERS, Server, address_of, port_of, temporary_folder

ROOT = Path(__file__).resolve().parents[2]
FOLDER = "/tmp/headwater-tutorial"
# The variables for the addresses of the platform's services.
LISTENERS = ["SCHEMA_REGISTRY", "CONNECT", "KSQL", "KAFKA_REST", "CONSOLE"]
URLS = {name: f"http://127.0.0.1:{port_of(name)}" for name in LISTENERS}
# The commands that start the platform, and the start of the line that it prints last.
LAST_LINES = {"/tables\n": "console", "headwater-platform --demo\n": "open"}

Step = tuple[str, str | None]


def steps(name: str, places: dict[str, str]) -> list[Step]:
    """Each block of commands, with its output if the page shows that. `places` replaces the page's addresses and paths."""
    page = re.sub("|".join(map(re.escape, places)), lambda it: places[it[0]], (ROOT / "docs/getting-started" / name).read_text())
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    return [(text, after if kind_after == "text" else None)
            for (kind, text), (kind_after, after) in zip(blocks, [*blocks[1:], ("", "")]) if kind == "sh"]


def environment(folder: Path, tools: dict[str, Path]) -> dict[str, str]:
    """The reader's programs, on the round's ports. No variable of the caller leads to another server."""
    programs = {"headwater": Path(CLI), "headwater-platform": Path(PLATFORM), **tools}
    (folder / "bin").mkdir()
    for name, path in programs.items():
        (folder / "bin" / name).symlink_to(path)
    return {"PATH": f"{folder}/bin:{os.environ['PATH']}", "HOME": str(folder), "TMPDIR": str(folder),
            "HEADWATER_LISTENERS": f"PLAINTEXT://{address_of('broker')}", "HEADWATER_METRICS_LISTENER": "127.0.0.1:0",
            "HEADWATER_BOOTSTRAP_SERVER": address_of("broker"), "HEADWATER_REGISTRY": URLS["SCHEMA_REGISTRY"],
            "HEADWATER_CONNECT": URLS["CONNECT"], "HEADWATER_SQL": URLS["KSQL"], **{f"{name}_LISTENERS": url for name, url in URLS.items()}}


def tutorial_environment(folder: Path) -> dict[str, str]:
    homes = {name: Path(run([SERVERS, "home", name], timeout=None).splitlines()[-1]) for name in ["postgres", "aws"]}
    tools = {"psql": homes["postgres"] / "bin/psql", "duckdb": Path(sys.executable).with_name("duckdb"), "aws": homes["aws"] / "bin/aws"}
    # A reader's DuckDB downloads these extensions.
    loads = "".join(f"LOAD '{extension_file(name)}';\n" for name in EXTENSIONS)
    (folder / ".duckdbrc").write_text(f"SET autoinstall_known_extensions = false;\n{loads}")
    run([SERVERS, "install", "s3"], timeout=None)
    return {**environment(folder, tools), "AWS_EC2_METADATA_DISABLED": "true", "POSTGRES_BIN": str(homes["postgres"] / "bin"),
            "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache"))}


def shell(commands: str, variables: dict[str, str]) -> str:
    done = subprocess.run(["bash", "-euc", commands], stdin=subprocess.DEVNULL, capture_output=True, text=True, cwd=ROOT, env=variables,
                          timeout=LONG_PATIENCE_S, check=False)
    print(f"$ {commands}{done.stdout}{done.stderr}", file=sys.stderr, flush=True)
    assert done.returncode == 0, f"{commands.splitlines()[-1]}: exit status {done.returncode}: {done.stderr}"
    return done.stdout


def wait_for_output(commands: str, output: str, variables: dict[str, str]) -> None:
    eventually(lambda: equal(shell(commands, variables), output, commands.strip()), LONG_PATIENCE_S)


def start_platform(command: str, last_line: str, variables: dict[str, str], folder: Path, at_end: ExitStack) -> subprocess.Popen[str]:
    """The reader's second terminal. Bash becomes the only command that it gets."""
    platform = subprocess.Popen(["bash", "-c", command.strip()], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, cwd=folder,
                                env=variables)
    at_end.enter_context(platform)
    at_end.callback(platform.kill)
    assert any(line.startswith(last_line) for line in platform.stdout or []), "the platform has ended; the round's log has its output"
    return platform


def follow(work: list[Step], variables: dict[str, str], folder: Path, at_end: ExitStack) -> None:
    """Runs the steps, of which one starts the platform, and then stops the platform."""
    assert work[-1][1], "the last step must have an output"
    for commands, output in work:
        if last_line := next((line for start, line in LAST_LINES.items() if commands.endswith(start)), None):
            platform = start_platform(commands, last_line, variables, folder, at_end)
        elif output is None:
            shell(commands, variables)
        else:
            wait_for_output(commands, output, variables)
    platform.terminate()
    equal(platform.wait(LONG_PATIENCE_S), 0, "the platform's exit code")


@case
def the_commands_of_the_demo_give_its_output() -> None:
    with ExitStack() as at_end:
        folder = at_end.enter_context(temporary_folder())
        follow(steps("demo.md", {"http://127.0.0.1:8082": URLS["KAFKA_REST"]}), environment(folder, {}), folder, at_end)


@case
def the_commands_of_the_tutorial_give_its_output() -> None:
    with ExitStack() as at_end:
        folder = at_end.enter_context(temporary_folder())
        # The page starts the servers. Their leases kill them if the round fails.
        postgres, s3 = (at_end.enter_context(Server(name)) for name in ["postgres", "s3"])
        places = {f"{FOLDER}/postgres": postgres.folder, f"{FOLDER}/s3": s3.folder, "http://127.0.0.1:8083": URLS["CONNECT"],
                  FOLDER: str(folder / "tutorial"), "15432": str(postgres.port), "19000": str(s3.port)}
        variables, (*work, (clean_up, _)) = tutorial_environment(folder), steps("tutorial.md", places)
        follow(work, variables, folder, at_end)
        shell(clean_up, variables)


if __name__ == "__main__":
    main()

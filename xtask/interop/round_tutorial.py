"""Runs the commands of docs/getting-started/tutorial.md in their order, with other ports and folders.

A block of `text` is the output of the block before it. The page tells its reader to repeat such a block, and so does the round.
HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from brokers import FIRST_PORT, Folder
from connectors.process import PATIENCE_S, SERVERS, Server, until
from harness import case, equal, main, run

ROOT = Path(__file__).resolve().parents[2]
FOLDER = "/tmp/headwater-tutorial"
# The variables for the addresses of the platform's services.
LISTENERS = ["SCHEMA_REGISTRY", "CONNECT", "KSQL", "KAFKA_REST", "CONSOLE"]


def steps(page: str) -> list[tuple[str, str | None]]:
    """Each block of commands, with its output if the page shows that."""
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    return [(text, after if kind_after == "text" else None)
            for (kind, text), (kind_after, after) in zip(blocks, [*blocks[1:], ("", "")]) if kind == "sh"]


def environment(folder: Path) -> dict[str, str]:
    """The reader's programs, on the round's ports. No variable of the caller leads to another server."""
    homes = {name: Path(run([SERVERS, "home", name], timeout=None).splitlines()[-1]) for name in ["postgres", "duckdb", "aws"]}
    programs = {"headwater": os.environ["HEADWATER_CLI"], "headwater-platform": os.environ["HEADWATER_PLATFORM"],
                "psql": homes["postgres"] / "bin/psql", "duckdb": homes["duckdb"] / "bin/duckdb", "aws": homes["aws"] / "bin/aws"}
    (folder / "bin").mkdir()
    for name, path in programs.items():
        (folder / "bin" / name).symlink_to(path)
    (folder / ".duckdbrc").write_text("SET autoinstall_known_extensions = false;\n")
    urls = {name: f"http://127.0.0.1:{FIRST_PORT + number}" for number, name in enumerate(LISTENERS, 1)}
    return {"PATH": f"{folder}/bin:{os.environ['PATH']}", "HOME": str(folder), "TMPDIR": str(folder), "AWS_EC2_METADATA_DISABLED": "true",
            "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")), "POSTGRES_BIN": str(homes["postgres"] / "bin"),
            "HEADWATER_LISTENERS": f"PLAINTEXT://127.0.0.1:{FIRST_PORT}", "HEADWATER_METRICS_LISTENER": "127.0.0.1:0",
            "HEADWATER_CONNECT": urls["CONNECT"], "HEADWATER_SQL": urls["KSQL"], **{f"{name}_LISTENERS": url for name, url in urls.items()}}


def shell(commands: str, variables: dict[str, str]) -> str:
    done = subprocess.run(["bash", "-euc", commands], stdin=subprocess.DEVNULL, capture_output=True, text=True, cwd=ROOT, env=variables,
                          timeout=PATIENCE_S, check=False)
    print(f"$ {commands}{done.stdout}{done.stderr}", file=sys.stderr, flush=True)
    assert done.returncode == 0, f"{commands.splitlines()[-1]}: exit status {done.returncode}: {done.stderr}"
    return done.stdout


def start_platform(command: str, variables: dict[str, str], folder: Path, at_end: ExitStack) -> subprocess.Popen[str]:
    """The reader's second terminal. Bash becomes the only command that it gets."""
    platform = subprocess.Popen(["bash", "-c", command.strip()], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, cwd=folder,
                                env=variables)
    at_end.enter_context(platform)
    at_end.callback(platform.kill)
    assert any(line.startswith("console") for line in platform.stdout), "the platform has ended; the round's log has its output"
    return platform


@case
def the_commands_of_the_page_give_its_output() -> None:
    with ExitStack() as at_end:
        folder = Path(at_end.enter_context(Folder()))
        # The page starts the servers. Their leases kill them if the round fails.
        postgres, s3 = (at_end.enter_context(Server(name)) for name in ["postgres", "s3"])
        places = {f"{FOLDER}/postgres": postgres.folder, f"{FOLDER}/s3": s3.folder, FOLDER: str(folder / "tutorial"),
                  "15432": str(postgres.port), "19000": str(s3.port)}
        page = re.sub("|".join(places), lambda it: places[it[0]], (ROOT / "docs/getting-started/tutorial.md").read_text())
        variables, (*work, (clean_up, _)) = environment(folder), steps(page)
        assert work[-1][1], "the page must end with DuckDB's answer"
        for commands, output in work:
            if commands.endswith(" headwater-platform\n"):
                platform = start_platform(commands, variables, folder, at_end)
            elif output is None:
                shell(commands, variables)
            else:
                until(lambda commands=commands, output=output: equal(shell(commands, variables), output, commands.strip()))
        platform.terminate()
        equal(platform.wait(PATIENCE_S), 0, "the platform's exit code")
        shell(clean_up, variables)


if __name__ == "__main__":
    main()

"""Runs the examples of docs/clients/testing.md, which are the files in packaging/examples."""
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "packaging/examples"
PAGE = ROOT / "docs/clients/testing.md"
FAULTS = ["--kafka-brokers", "3", "--kafka-faults", "7"]
TIMEOUT_S = 600


def run(*command, cwd=None):
    """Runs a tool from outside the virtual environment. The tool still finds the wheel's programs first."""
    path = os.pathsep.join([os.environ["PATH"], os.environ["TOOLS_PATH"]])
    result = subprocess.run(command, cwd=cwd, env={**os.environ, "PATH": path}, stdout=subprocess.PIPE, text=True,
                            timeout=TIMEOUT_S, check=False)
    assert result.returncode == 0, result.stdout
    return result.stdout


@pytest.mark.parametrize(("language", "files"), [
    ("python", "python/*.py"), ("go", "go/*.go"), ("js", "node/*.mjs"), ("java", "java/*.java"),
])
def test_the_page_shows_or_links_to_each_file(language: str, files: str) -> None:
    page = PAGE.read_text()
    blocks = re.findall(f"```{language}\n(.*?)```", page, re.DOTALL)
    unlinked = [file for file in EXAMPLES.glob(files) if f"](../../{file.relative_to(ROOT)})" not in page]
    assert sorted(blocks) == sorted(file.read_text() for file in unlinked)


@pytest.mark.parametrize("options", [[], ["-n", "2"], FAULTS], ids=["plain", "xdist", "faults"])
def test_python(pytester, options):
    files = [shutil.copy(file, pytester.path) for file in EXAMPLES.glob("python/*.py")]
    pytester.runpytest_subprocess(*options, timeout=TIMEOUT_S).assert_outcomes(passed=len(files))


def test_the_first_example_fails_without_idempotence(pytester):
    example = (EXAMPLES / "python/test_confluent_kafka.py").read_text()
    pytester.makepyfile(test_orders=example.replace('"enable.idempotence": True', '"enable.idempotence": False'))
    result = pytester.runpytest_subprocess(*FAULTS, timeout=TIMEOUT_S)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([">*assert received == orders", "brokers: 3, fault seed: 7",
                                 "* ms  lose_response: broker ? lost its response to Produce request 2"])


def test_go():
    run("go", "test", "-count=1", cwd=EXAMPLES / "go")


def test_node(tmp_path):
    (tmp_path / "node_modules").symlink_to(ROOT / "target/interop/node/node_modules")
    run("node", "--test", shutil.copy(EXAMPLES / "node/orders.test.mjs", tmp_path))


def test_java(tmp_path):
    libs = Path(run(ROOT / "xtask/tools/apache-kafka", "home").strip()) / "libs"
    names = ["kafka-clients", "slf4j-api", "jackson-databind", "jackson-core", "jackson-annotations"]
    jars = os.pathsep.join(str(jar) for name in names for jar in libs.glob(f"{name}-*.jar"))
    run("javac", "-Xlint:all", "-Werror", "-cp", jars, "-d", tmp_path, EXAMPLES / "java/OrdersTest.java")
    run("java", "-cp", f"{jars}{os.pathsep}{tmp_path}", "OrdersTest")

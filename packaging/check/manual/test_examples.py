"""Runs the examples of docs/clients/testing.md, which are the files in packaging/examples."""
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "packaging/examples"
PAGE = ROOT / "docs/clients/testing.md"
FAULTS = ["--kafka-brokers", "3", "--kafka-faults", "7"]
TIMEOUT_S = 600


def run(*command, cwd=None, stderr=None):
    """Runs a tool from outside the virtual environment. The tool still finds the wheel's programs first."""
    path = os.pathsep.join([os.environ["PATH"], os.environ["TOOLS_PATH"]])
    result = subprocess.run(command, cwd=cwd, env={**os.environ, "PATH": path}, stdout=subprocess.PIPE, text=True,
                            stderr=stderr, timeout=TIMEOUT_S, check=False)
    assert result.returncode == 0, result.stdout
    return result.stdout


def run_as_documented(example: Path, cwd: Path) -> str:
    """Runs the command in the example's first line, which the page shows too."""
    command = example.read_text().splitlines()[0].removeprefix("// Run it with: ")
    assert command in PAGE.read_text()
    output = run(*shlex.split(command), cwd=cwd, stderr=subprocess.STDOUT)
    assert "no Kafka client connected" not in output
    return output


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
    assert "seed 7" in run_as_documented(EXAMPLES / "go/orders_test.go", EXAMPLES / "go")


def test_node(tmp_path):
    (tmp_path / "node_modules").symlink_to(ROOT / "target/interop/node/node_modules")
    shutil.copy(EXAMPLES / "node/orders.test.mjs", tmp_path)
    assert "pass 1" in run_as_documented(EXAMPLES / "node/orders.test.mjs", tmp_path)


def test_java(tmp_path):
    libs = Path(run(ROOT / "xtask/tools/apache-kafka", "home").strip()) / "libs"
    names = ["kafka-clients", "slf4j-api"]
    (tmp_path / "libs").mkdir()
    for jar in (jar for name in names for jar in libs.glob(f"{name}-*.jar")):
        (tmp_path / "libs" / jar.name).symlink_to(jar)
    example = Path(shutil.copy(EXAMPLES / "java/OrdersTest.java", tmp_path))
    run("javac", "-Xlint:all", "-Werror", "-cp", "libs/*", "-d", "classes", example, cwd=tmp_path)
    assert "seed 7" in run_as_documented(example, tmp_path)
    run("headwater-platform", "test-cluster", "--sasl", "--tls", "--", "java", "-cp", "libs/*", example, cwd=tmp_path)

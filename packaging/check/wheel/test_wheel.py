"""The wheel's content and tag, other ways to install it, and its builder."""

import base64
import hashlib
import importlib.metadata
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
TOOLS = ROOT / "target/interop/wheel/bin"
WHEEL = Path(os.environ["WHEEL"])
PROGRAMS = ["headwater", "headwater-broker", "headwater-platform"]
START_CLUSTER = "import headwater; headwater.Cluster().close(); print(headwater.__file__)"


def run(*command, **variables):
    environment = {**os.environ, "PATH": os.environ["TOOLS_PATH"], **variables}
    return subprocess.check_output(command, env=environment, text=True)


def build(top, out, **variables):
    return Path(run(sys.executable, ROOT / "packaging/python/build_wheel.py", top, out, **variables).strip())


def small_programs(top, *flags):
    """Compiles C programs, which are quick to pack."""
    for directory in ("bin", "licenses"):
        (top / directory).mkdir(parents=True)
    (top / "LICENSE").touch()
    source = top / "main.c"
    source.write_text('#include <stdio.h>\nint main() { puts("headwater 1.2.3"); }')
    for name in PROGRAMS:
        run("cc", source, "-o", top / "bin" / name, *flags)
    return top


def test_the_path_has_the_real_programs_and_no_rust_or_java():
    assert not any(map(shutil.which, ["cargo", "rustc", "java"]))
    version = importlib.metadata.version("headwater").split("+")[0]
    for name in PROGRAMS:
        assert run(shutil.which(name), "--version").startswith(f"{name} {version} ")
        sections = run("readelf", "--sections", shutil.which(name))
        assert ".text" in sections and ".symtab" not in sections


def test_the_package_has_types_licences_checksums_and_no_dependencies():
    package = importlib.metadata.distribution("headwater")
    assert package.requires is None
    assert {"py.typed", "LICENSE", "console.txt"} <= {file.name for file in package.files}
    for name in package.metadata.get_all("License-File"):
        assert package.read_text(f"licenses/{name}")
    for file in package.files:
        if file.hash:
            assert base64.urlsafe_b64decode(file.hash.value + "=") == hashlib.sha256(file.read_binary()).digest()


def test_auditwheel_finds_the_same_tag():
    verdict = run(TOOLS / "auditwheel", "show", WHEEL)
    assert re.search(r'platform\s+tag:\s+"(\w+)"', verdict)[1] == WHEEL.stem.split("-")[-1]


def test_the_environment_need_not_be_activated():
    assert run(sys.executable, "-c", START_CLUSTER, PATH="").startswith(sys.prefix)


def test_the_package_finds_its_program_in_a_target_directory(tmp_path):
    place = tmp_path / "a b,c"
    run(TOOLS / "pip", "install", "--no-index", "--target", place, WHEEL)
    assert run(sys.executable, "-S", "-c", START_CLUSTER, PATH="", PYTHONPATH=place).startswith(str(place))
    shutil.rmtree(place)


def test_the_wheel_does_not_depend_on_paths_times_or_modes(tmp_path):
    first = small_programs(tmp_path / "first")
    second = shutil.copytree(first, tmp_path / "second")
    for path in second.rglob("*"):
        os.utime(path, (1e9, 1e9))
        path.chmod(0o700)
    assert build(first, first, TZ="UTC").read_bytes() == build(second, second, TZ="JST-9").read_bytes()


def test_a_further_library_prevents_a_manylinux_tag(tmp_path):
    top = small_programs(tmp_path, "-Wl,--no-as-needed", "-lssl")
    assert build(top, top).name.startswith("headwater-1.2.3-py3-none-linux_")


def test_only_optimised_programs_get_a_wheel(tmp_path, capfd):
    top = small_programs(tmp_path)
    broker = top / "bin/headwater-broker"
    broker.unlink()
    broker.symlink_to(shutil.which(broker.name))
    # Cargo's unoptimised profile has debug assertions, and with them this text of the standard library.
    if b"unsafe precondition(s) violated: ptr::copy_nonoverlapping" in broker.read_bytes():
        assert "+test.only" in WHEEL.name
        with pytest.raises(subprocess.CalledProcessError):
            build(top, top)
        assert "headwater-broker is not optimised" in capfd.readouterr().err
        assert not list(top.glob("*.whl*"))
    else:
        assert build(top, top).exists()

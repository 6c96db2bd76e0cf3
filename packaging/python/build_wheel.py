"""Packs the Python package and the programs into a wheel, and prints its path. `cargo xtask dist` calls this.

The same files, timestamp and zlib give the same bytes.
"""

import argparse
import base64
import hashlib
import stat
import subprocess
import sys
import tempfile
import time
import zipfile
from pathlib import Path

from platform_tag import platform_tag

PACKAGE = Path(__file__).parent / "headwater"
PROGRAMS = ["headwater", "headwater-broker", "headwater-platform"]
# The servers log this in `warn_if_unoptimised`. The optimiser removes the text.
UNOPTIMISED_WARNING = b"this build is not optimised"
# A zip file holds no time before 1980.
TIMESTAMP_MIN = 315532800

METADATA = """\
Metadata-Version: 2.4
Name: headwater
Version: {version}
Summary: A Kafka-compatible broker with its services, and a pytest plug-in that starts test clusters
Requires-Python: >=3.9
Classifier: Framework :: Pytest
Classifier: Typing :: Typed
License: Apache-2.0
"""
WHEEL = """\
Wheel-Version: 1.0
Generator: headwater
Root-Is-Purelib: false
Tag: {tag}
"""
ENTRY_POINTS = """\
[pytest11]
headwater = headwater._plugin
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("top", type=Path, help="a directory with bin/, LICENSE and licenses/, as in the archive")
    parser.add_argument("out", type=Path, help="the directory for the wheel and its checksum")
    parser.add_argument("--timestamp", type=int, default=TIMESTAMP_MIN, help="the time of all files, in seconds since 1970")
    parser.add_argument("--test-only", action="store_true", help="accept debug programs, do not compress, and mark the version")
    try:
        print(build(**vars(parser.parse_args())))
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(str(error))


def build(top: Path, out: Path, timestamp: int, test_only: bool) -> Path:
    programs = [top / "bin" / name for name in PROGRAMS]
    for program in programs:
        if not test_only and UNOPTIMISED_WARNING in program.read_bytes():
            raise ValueError(f"{program.name} is not optimised")
    version = subprocess.check_output([programs[0], "--version"], text=True).split()[1].replace("-", "")
    if test_only:
        version += "+test.only"
    name, tag = f"headwater-{version}", f"py3-none-{platform_tag(programs)}"
    licences = [path.relative_to(top) for path in [top / "LICENSE", *sorted((top / "licenses").iterdir())]]
    metadata = METADATA.format(version=version) + "".join(f"License-File: {path}\n" for path in licences)
    files = {
        **{f"headwater/{path.name}": path.read_bytes() for path in [*sorted(PACKAGE.glob("*.py")), PACKAGE / "py.typed"]},
        **{f"{name}.data/scripts/{path.name}": path.read_bytes() for path in programs},
        **{f"{name}.dist-info/licenses/{path}": (top / path).read_bytes() for path in licences},
        f"{name}.dist-info/METADATA": metadata.encode(),
        f"{name}.dist-info/WHEEL": WHEEL.format(tag=tag).encode(),
        f"{name}.dist-info/entry_points.txt": ENTRY_POINTS.encode(),
    }
    record = f"{name}.dist-info/RECORD"
    files[record] = "".join([*(record_line(*file) for file in files.items()), f"{record},,\n"]).encode()
    wheel = out / f"{name}-{tag}.whl"
    write_zip(wheel, files, timestamp, zipfile.ZIP_STORED if test_only else zipfile.ZIP_DEFLATED)
    Path(f"{wheel}.sha256").write_text(f"{hashlib.sha256(wheel.read_bytes()).hexdigest()}  {wheel.name}\n")
    return wheel


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"{path},sha256={digest},{len(content)}\n"


def write_zip(wheel: Path, files: dict[str, bytes], timestamp: int, compression: int) -> None:
    wheel.parent.mkdir(parents=True, exist_ok=True)
    # A failure must not leave an incomplete wheel.
    with tempfile.TemporaryDirectory(dir=wheel.parent) as directory:
        draft = Path(directory, wheel.name)
        with zipfile.ZipFile(draft, "w") as archive:
            for path, content in files.items():
                entry = zipfile.ZipInfo(path, time.gmtime(max(timestamp, TIMESTAMP_MIN))[:6])
                entry.external_attr = (stat.S_IFREG | (0o755 if ".data/scripts/" in path else 0o644)) << 16
                archive.writestr(entry, content, compression)
        draft.replace(wheel)


if __name__ == "__main__":
    main()

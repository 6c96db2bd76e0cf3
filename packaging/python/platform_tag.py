"""Reads from programs which system they need, and names it as a wheel's platform tag."""

import os
import re
import struct
import subprocess
from pathlib import Path

ELF_MAGIC = b"\x7fELF"
ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
MACH_O_MAGIC = b"\xcf\xfa\xed\xfe"
MACH_O_MACHINES = {0x1000007: "x86_64", 0x100000C: "arm64"}
MACH_O_HEADER_BYTES = 32
# The offset of the oldest macOS version in LC_VERSION_MIN_MACOSX and in LC_BUILD_VERSION.
MACOS_VERSION_OFFSETS = {0x24: 8, 0x32: 12}
# Rust supports no older glibc 2.x.
GLIBC_MINOR_MIN = 17
# Every manylinux system has these libraries.
SYSTEM_LIBRARY = re.compile(r"lib(c|m|dl|rt|util|pthread|gcc_s)\.so\.\d|ld-linux-.*")


def platform_tag(programs: list[Path]) -> str:
    with programs[0].open("rb") as file:
        magic, mach_o_machine, elf_machine = struct.unpack("<4sI10xH", file.read(20))
    if magic == ELF_MAGIC and elf_machine in ELF_MACHINES:
        return f"{linux_system(programs)}_{ELF_MACHINES[elf_machine]}"
    if magic == MACH_O_MAGIC and mach_o_machine in MACH_O_MACHINES:
        major, minor = max(map(oldest_macos, programs))
        return f"macosx_{major}_{minor}_{MACH_O_MACHINES[mach_o_machine]}"
    raise ValueError("the programs are not for Linux or macOS on x86-64 or Arm")


def linux_system(programs: list[Path]) -> str:
    readelf = ["readelf", "--wide", "--dynamic", "--version-info", *map(str, programs)]
    needs = subprocess.check_output(readelf, text=True, env={**os.environ, "LC_ALL": "C"})
    libraries = re.findall(r"\(NEEDED\).*\[(.*)\]", needs)
    versions = re.findall(r"Name: GLIBC_(\S+)", needs.replace("GLIBC_ABI_DT_RELR", "GLIBC_2.36"))
    if not versions or not all(map(SYSTEM_LIBRARY.fullmatch, libraries)) or not all(it.startswith("2.") for it in versions):
        # This tag promises nothing about other machines.
        return "linux"
    return f"manylinux_2_{max(GLIBC_MINOR_MIN, *(int(version.split('.')[1]) for version in versions))}"


def oldest_macos(program: Path) -> tuple[int, int]:
    content, position = program.read_bytes(), MACH_O_HEADER_BYTES
    (commands_count,) = struct.unpack_from("<16xI", content)
    for _ in range(commands_count):
        command, size = struct.unpack_from("<II", content, position)
        if command in MACOS_VERSION_OFFSETS:
            minor, major = struct.unpack_from("<xBH", content, position + MACOS_VERSION_OFFSETS[command])
            # Since macOS 11, installers accept only the minor version 0.
            return (major + 1, 0) if major >= 11 and minor else (major, minor)
        position += size
    raise ValueError(f"{program.name} names no macOS version")

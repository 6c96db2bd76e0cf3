#!/usr/bin/env -S python3 -B
"""Checks the Helm chart, the manifest and the compose files without a cluster or a container engine.

    packaging/check/run.py DIRECTORY [chart] [compose]

DIRECTORY holds the programs headwater-platform and headwater. The other tools come from `xtask/tools/servers`.
The check runs in its own network, mount and process namespaces. So it reaches nothing else, and leaves no process behind.
"""

import os
import sys
import tempfile
from pathlib import Path

import chart
import compose
from containers import Engine
from support import ROOT, run

CHECKS = {"chart": chart.check, "compose": compose.check}


def enter_namespaces() -> None:
    tools = run(ROOT / "xtask/tools/servers", "home", "kubernetes", seconds=1800).strip()
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if os.geteuid() != 0:
        unshare.append("--map-root-user")
    path = f"{tools}/bin:{os.environ['PATH']}:/usr/sbin:/sbin"
    os.execvpe("unshare", [*unshare, sys.executable, "-B", "-u", *sys.argv], {"PATH": path, "PACKAGING_CHECK": "inside"})


def main() -> None:
    names = sys.argv[2:] or list(CHECKS)
    if len(sys.argv) < 2 or not set(names) <= set(CHECKS):
        sys.exit(__doc__)
    if os.getpid() != 1 or "PACKAGING_CHECK" not in os.environ:
        enter_namespaces()
    programs = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory(prefix="headwater-packaging-") as directory:
        os.chdir(directory)
        os.environ.update(HOME=directory, KUBECONFIG=f"{directory}/kubeconfig")
        engine = Engine(programs)
        try:
            for name in names:
                CHECKS[name](engine)
        except BaseException:
            for log in sorted(Path().glob("*.log")):
                print(f"--- {log}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")
            raise
        finally:
            engine.kill_all()
    print("all checks have passed")


if __name__ == "__main__":
    main()

"""A table has each record once, or reports exactly the offsets that it lacks. PyIceberg and DuckDB read it.

A seed draws writes, pauses, retention, compaction, recreated topics, restores, replays, rollbacks, damaged files, repairs and kills.
Each seed has a platform of its own. SEEDS is a range such as `0..100`, or a list such as `7,12`.
A seed that fails prints its steps and keeps its directory. HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
import os
import shutil
import tempfile
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from queue import SimpleQueue

from brokers import FIRST_PORT
from gaps.node import PORTS
from gaps.scenario import Scenario
from harness import case, main

# The seeds mostly wait, so this many run side by side. A busy machine is faster with fewer, because a waiting platform costs time too.
LANES = int(os.environ.get("LANES", "12"))
FREE_PORTS: SimpleQueue[int] = SimpleQueue()


def seeds() -> list[int]:
    text = os.environ.get("SEEDS", "0..8")
    return list(range(*map(int, text.split("..")))) if ".." in text else [int(it) for it in text.split(",")]


def play(seed: int) -> None:
    folder, port = Path(tempfile.mkdtemp(prefix=f"headwater-gaps-{seed}-")).resolve(), FREE_PORTS.get()
    scenario = Scenario(seed, folder, port)
    try:
        with scenario.node:
            scenario.play()
    except Exception as error:
        print("\n  ".join([f"seed {seed} fails, and {folder} has its log and its table:", *scenario.steps, repr(error)]), flush=True)
        raise
    finally:
        FREE_PORTS.put(port)
    print(f"seed {seed}: {len(scenario.history.records)} records, and gaps by {sorted(scenario.reasons)}", flush=True)
    shutil.rmtree(folder)


def add_case(seed: int, outcome: Future[None]) -> None:
    def run() -> None:
        outcome.result()

    run.__name__ = f"seed_{seed}"
    case(run)


if __name__ == "__main__":
    for lane in range(LANES):
        FREE_PORTS.put(FIRST_PORT + lane * PORTS)
    with ThreadPoolExecutor(LANES) as pool:
        for number in seeds():
            add_case(number, pool.submit(play, number))
    main()

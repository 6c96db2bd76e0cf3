"""A table has each record once, or reports exactly the offsets that it lacks. PyIceberg and DuckDB read it.

A seed draws writes, pauses, retention, compaction, recreated topics, restores, replays, rollbacks, damaged files, repairs and kills.
Each seed has a platform of its own. SEEDS is a range such as `0..100`, or a list such as `7,12`.
A seed that fails prints its steps and keeps its directory. HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
import os
import shutil
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from gaps.scenario import Scenario
from harness import case, main, numbers_in

# The seeds mostly wait, so this many run side by side. A busy machine is faster with fewer, because a waiting platform costs time too.
LANES = int(os.environ.get("LANES", "12"))


def play(seed: int) -> None:
    folder = Path(tempfile.mkdtemp(prefix=f"headwater-gaps-{seed}-")).resolve()
    # The seeds of one thread share their ports.
    scenario = Scenario(seed, folder, threading.current_thread().name)
    try:
        with scenario.node:
            scenario.play()
    except Exception as error:
        print("\n  ".join([f"seed {seed} fails, and {folder} has its log and its table:", *scenario.steps, repr(error)]), flush=True)
        raise
    print(f"seed {seed}: {len(scenario.history.records)} records, and gaps by {sorted(scenario.reasons)}", flush=True)
    shutil.rmtree(folder)


if __name__ == "__main__":
    with ThreadPoolExecutor(LANES) as pool:
        for number in numbers_in(os.environ.get("SEEDS", "0..8")):
            case(pool.submit(play, number).result, f"seed_{number}")
    main()

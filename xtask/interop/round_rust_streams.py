"""Kafka's smoke test driver judges `headwater-streams`, and a Rust program takes over from a Java program."""
import subprocess
from collections import Counter

from brokers import kcat
from harness import case, equal, main, reach, say
from workloads import site_with

SMOKE_TOPICS = ["data", "echo", "max", "min", "min-suppressed", "min-raw", "dif", "sum", "sws-raw", "sws-suppressed", "cnt", "avg",
                "tagg", "fk"]
KEYS = 1_000_000


@case
def kafkas_smoke_test_passes_while_copies_are_killed():
    """The driver's windows end at midnight UTC, so it fails in a run that passes that moment."""
    with site_with(*SMOKE_TOPICS) as site, (site.folder / "driver.txt").open("w+") as verdict:
        copies = [site.start("ours", "smoke", "smoke", copy=number) for number in range(3)]
        driver = subprocess.Popen([*site.java, "Smoke", site.at, "90"], stdin=subprocess.PIPE, stdout=verdict, stderr=verdict)
        site.at_end.callback(driver.kill)
        progress = site.progress("smoke", "data")
        for kills in range(6):
            victim = copies[kills % len(copies)]
            reach(progress, 1_500 * (kills + 1), victim.wait_until)
            victim.kill()
            victim.start()
        victim.wait_until(lambda: equal("the input is complete" in (site.folder / "driver.txt").read_text(), True, "the input's end"))
        for topic in ["data", "min", "max", "sum", "cnt", "smoke-by-count-repartition"]:
            reach(site.progress("smoke", topic), site.end(topic), victim.wait_until)
        driver.communicate(timeout=600)
        status = driver.returncode
        verdict.seek(0)
        ending = verdict.read()[-1_500:]
        say(ending)
        equal(status, 0, ending)
        equal([copy.process.poll() for copy in copies], [None] * len(copies), "the exit codes of the copies")


def take_over(protocol, keys):
    with site_with("input", "output") as site:
        progress = site.progress("totals", "input")

        def check(total):
            lines = kcat(site.at, "-C", "-t", "output", "-e", "-q", "-s", "value=>q", "-f", "%k %s\\n", timeout=300).splitlines()
            # Each key has a total and one open window.
            equal(Counter(dict(line.split() for line in lines).values()), {str(total): 2 * keys}, "the keys by their totals")

        for total, side, settings in [(1, "java", [f"group.protocol={protocol}"]), (2, "ours", [])]:
            site.load("input", keys, keys, value_bytes=2)
            system = site.start(side, "totals", "totals", *settings)
            reach(progress, total * keys, system.wait_until)
            reach(site.progress("totals", "totals-by-key-repartition"), total * keys, system.wait_until)
            system.wait_until(lambda total=total: check(total))
            system.stop()


@case
def ours_goes_on_from_javas_million_keys_and_open_windows():
    take_over("classic", KEYS)


@case
def ours_goes_on_in_javas_streams_group():
    take_over("streams", KEYS // 100)


if __name__ == "__main__":
    main()

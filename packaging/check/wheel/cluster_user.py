"""A test process for test_lifetime.py to kill. It prints each phase, and stays until its input closes."""

import os
import sys

from headwater import Cluster

brokers, child, last_phase = sys.argv[1:]
print("start", flush=True)
cluster = Cluster(int(brokers), registry=brokers != "1")
if child == "fork" and os.fork() == 0:
    os.chdir("/")
    sys.stdin.read()
    sys.exit()
print("idle", flush=True)
if last_phase == "command":
    print("command", flush=True)
    cluster.create_topic("orders", 10)
    cluster.restart(1)
if last_phase == "close":
    print("close", flush=True)
    cluster.close()
sys.stdin.read()

"""The MongoDB client of mongodb.rs. It runs in the server's directory.

Arguments: PORT, and then `insert ID...`, `dump FILE` or `restore FILE MONGOD`.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import bson  # type: ignore[import-not-found]
import pymongo  # type: ignore[import-not-found]

TIMEOUT_S = 120
port, action, *arguments = sys.argv[1:]
address = f"127.0.0.1:{port}"
client: Any = pymongo.MongoClient(address, directConnection=True, timeoutMS=TIMEOUT_S * 1000)


def insert(ids: list[str]) -> None:
    """Inserts the documents, and prints the whole collection."""
    client.shop.orders.insert_many({"_id": key} for key in ids)
    for document in client.shop.orders.find().sort("_id"):
        print(json.dumps(document))


def dump(file: str) -> None:
    """Unlike the data files, this dump is small and does not depend on the storage engine."""
    saved = {
        "config": client.local.system.replset.find_one(),
        "oplog": list(client.local.oplog.rs.find()),
        "orders": list(client.shop.orders.find()),
    }
    Path(file).write_bytes(bson.encode(saved))


def restore(file: str, mongod: str) -> None:
    """Replaces the data of the stopped server. Only a standalone server lets a client write its oplog."""
    saved = bson.decode(Path(file).read_bytes())
    saved["config"]["members"][0]["host"] = address
    shutil.rmtree("data")
    Path("data").mkdir()
    options = ["--dbpath=data", "--bind_ip=127.0.0.1", f"--port={port}", "--nounixsocket"]
    server = subprocess.Popen([mongod, *options], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    # If this script fails, the lease kills that process.
    Path("pid").write_text(str(server.pid))
    client.local.system.replset.insert_one(saved["config"])
    client.local.create_collection("oplog.rs", capped=True, size=1 << 30)
    # insert_many would add an _id to each entry.
    reply = client.local.command("insert", "oplog.rs", documents=saved["oplog"])
    assert reply["n"] == len(saved["oplog"]), reply
    client.shop.orders.insert_many(saved["orders"])
    server.terminate()
    assert server.wait(TIMEOUT_S) == 0


if action == "insert":
    insert(arguments)
elif action == "dump":
    dump(*arguments)
else:
    restore(*arguments)

"""The statement for a table's current rows, as a task publishes it."""
from processes import Worker


def statement(worker: Worker, topic: str, table: str) -> str:
    """`table` is the table's name in the reader's SQL."""
    tasks = worker.call(f"GET /connectors/iceberg-{topic}/status")["tasks"]
    facts = [it["details"]["current_rows"] for it in tasks if "current_rows" in (it.get("details") or {})]
    assert facts, f"no task of {topic} has a statement"
    return facts[0]["statement"].replace("{table}", table, 1)

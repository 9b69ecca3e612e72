"""Appends and reads with the client that openapi-python-client generates."""

import sys
from io import BytesIO

from stela_api import Client, models
from stela_api.api.records import write_records
from stela_api.api.streams import append, append_atomic, read_stream, read_topic
from stela_api.types import File

client = Client(sys.argv[1], raise_on_unexpected_status=True)
data = {"total": 12900}


def event(name: str) -> models.CloudEvent:
    return models.CloudEvent("1.0", name, "order.placed", "/me", data=data)


first = append.sync("orders", "python", client=client, body=[event("a1")])
assert isinstance(first, models.Appended), first
late = append.sync("orders", "python", client=client, body=[event("a2")], if_none_match="*")
assert isinstance(late, models.Conflict) and late.events[0].id == "a1", late

keyed = event("a3")
keyed["partitionkey"] = "python"
atomic = append_atomic.sync("orders", client=client, body=models.AtomicAppend([keyed]))
assert isinstance(atomic, models.AtomicResult), atomic

events = read_stream.sync("orders", "python", client=client)
assert isinstance(events, list) and [e.data for e in events] == [data, data], events
newer = read_topic.sync("orders", client=client, after=str(atomic.position - 1))
assert isinstance(newer, list) and [e.id for e in newer] == ["a3"], newer

stored = write_records.sync("orders", client=client, key="raw", body=File(BytesIO(b"\xff")))
assert isinstance(stored, models.Stored), stored

"""Runs the benchmark's operations with the client for Python. See libraries.go."""

import itertools
import json
import sys
import threading
import uuid

from stela import Client, Event, Match

client, data = Client([sys.argv[1]], source="/bench"), json.loads(sys.argv[2])


def operate(operation, topic, name, count):
    stream = topic.stream(name)
    match operation:
        case "append":
            for i in range(count):
                stream.append(i - 1 if i else "none", [Event("placed", data)])
        case "fill":
            for _ in range(0, count, 100):
                stream.append("any", [Event("placed", data) for _ in range(100)])
        case "handle":
            for _ in range(count):
                stream.handle(str(uuid.uuid4()), lambda _: [Event("placed", data)])
        case "read":
            return sum(1 for _ in stream.read())
        case "query":
            return sum(len(events) for events, _ in topic.read([Match(tags=[name])]))
        case "subscribe":
            return next(done for done in itertools.accumulate(len(events) for events, _ in topic.subscribe()) if done >= count)
        case "send":
            for _ in range(count):
                topic.send(data)
        case "work":
            stop, done = threading.Event(), itertools.count(1)
            topic.work(name, lambda _: next(done) == count and stop.set(), stop=stop)
    return count


print("ready", flush=True)
for line in sys.stdin:
    operation, topic, name, count = line.split()
    print(operate(operation, client.topic(topic), name, int(count)), flush=True)

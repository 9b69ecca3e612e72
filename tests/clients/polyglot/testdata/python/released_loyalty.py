"""A new service for the running shop: customers earn points for their orders, and a badge for the third."""

import os
import signal
import threading

from stela import Client, Event, Message


def reward(message: Message) -> None:
    if message.headers.get("ce_type") != b"order.placed" or not (order := message.json()) or not order["customerId"]:
        return
    earned = Event("points.earned", {"orderId": order["orderId"], "points": order["totalMinor"] // 100})
    # The order's id is the command's id, so a repeated message earns nothing.
    account = loyalty.stream(order["customerId"])
    account.handle(order["orderId"], lambda history: [earned, Event("badge.awarded")] if len(history) == 2 else [earned])
    print(f"order {order['orderId']!r} has earned {earned.data['points']} points", flush=True)


stop = threading.Event()
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: stop.set())

with Client(os.environ.get("STELA_HTTP"), source="/services/loyalty") as client:
    loyalty = client.topic("loyalty")
    loyalty.create()
    # The queue remembers the progress, and divides the orders among any number of instances.
    client.topic("order-events").work("loyalty", reward, stop=stop)

"""Pools are bounded, and connections do not leak."""

import asyncio
import gc
import os
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import anyio
import httpx
from support import PATIENCE, Case, Proxy, api, both, done, eventually

from stela import AsyncClient, Event, OutcomeUnknownError, RejectedError, UnavailableError

SECURED, CERTS = os.environ["SECURED_HTTP"], os.environ["CERTS"]
TLS = {"ca": CERTS + "/ca.pem", "cert": CERTS + "/client.pem"}


def open_files() -> int:
    return len(os.listdir("/dev/fd"))


class Connections(Case):
    @both
    def test_burst(self) -> None:
        proxy = Proxy(self)
        proxy.respond = lambda _: httpx.Response(200)
        topic = self.connect(proxy.address).topic(self.name)

        async def burst() -> None:
            await asyncio.gather(*map(topic.send, range(400)))

        with ThreadPoolExecutor(100) as threads:
            done(burst() if self.kind is AsyncClient else list(threads.map(topic.send, range(400))))
        self.assertEqual(len(proxy.responses), 400)
        self.assertLessEqual(len(proxy.connections), 32)
        if self.kind is AsyncClient:  # The end of the event loop closes them.
            eventually(lambda: all(connection.rfile.closed for connection in proxy.connections))

    def test_subscriptions_do_not_block_calls(self) -> None:
        stream = self.connect(connections=1).topic(self.name).stream("a")
        subscriptions = [stream.subscribe() for _ in range(3)]
        for version in range(2):
            stream.append(version - 1, [Event("t")])
            self.assertEqual([next(events).version for events in subscriptions], [version] * 3)

    def test_close_ends_a_subscription(self) -> None:
        batches = self.topic.subscribe()
        next(batches)
        with ThreadPoolExecutor() as threads:
            rest = threads.submit(lambda: list(batches))
            self.client.close()
            self.assertEqual(rest.result(PATIENCE), [])

    @both
    def test_job_is_retried_after_a_broken_handshake(self) -> None:
        done(self.connect(SECURED, **TLS).topic(self.name).create(partitions=1))
        with socket.create_server(("127.0.0.1", 0)) as full:
            threading.Thread(target=lambda: full.accept()[0].close()).start()
            client = self.connect(f"127.0.0.1:{full.getsockname()[1]},{SECURED}", **TLS)
            self.assertEqual(done(client.topic(self.name).send(1, id="once")), "once")

    def test_job_that_got_no_connection_is_not_stored(self) -> None:
        proxy = Proxy(self)
        client = self.connect(proxy.address, connections=1, timeout=0.1)
        with client._connections()._slots[0], self.assertRaisesRegex(UnavailableError, "all connections"):
            client.topic(self.name).send(1)
        self.assertEqual(proxy.connections, [])

    @both
    def test_job_with_a_lost_response_is_sent_once(self) -> None:
        proxy = Proxy(self)
        proxy.respond = lambda request: proxy.responses.append(api.send(request))
        with self.assertRaises(OutcomeUnknownError) as raised:
            done(self.connect(proxy.address).topic(self.name).send(1, "a"))
        self.assertEqual(len(proxy.responses), 1)
        self.assertEqual(api.get(f"/v1/topics/{self.name}/streams/a").json()[0]["id"], raised.exception.id)

    @both
    def test_create_without_the_permission(self) -> None:
        client = self.connect(SECURED, ca=TLS["ca"], user="ada", password=os.environ["PASSWORD"])
        done(client.topic("inbox").create())
        with self.assertRaisesRegex(RejectedError, "(?i)403.*create"):
            done(client.topic("missing").create())

    def test_cancellation_at_every_step(self) -> None:
        """The server never responds, so only the cancellation can end a request. Servers cancel in both of these ways."""

        async def call(topic: Any, scope: anyio.CancelScope, subscribes: bool) -> None:
            with scope:
                await (anext(topic.subscribe()) if subscribes else topic.send(1))

        async def cancel(url: str, natively: bool) -> None:
            topic, before = AsyncClient(url, connections=1, timeout=PATIENCE).topic("t"), open_files()
            for steps in range(30):
                for subscribes in False, True:
                    task = asyncio.create_task(call(topic, scope := anyio.CancelScope(), subscribes))
                    for _ in range(steps):
                        await asyncio.sleep(0)
                    (task if natively else scope).cancel()
                    with suppress(asyncio.CancelledError):
                        await task
                    for _ in range(30):  # The loop closes a socket in a later step.
                        await asyncio.sleep(0)
                    self.assertLessEqual(open_files(), before, f"cancelled after {steps} steps")
            self.assertEqual(topic._client._connections()._slots[0].value, 1)

        gc.disable()  # The collector would hide a leak.
        self.addCleanup(gc.enable)
        for scheme in "http", "https":
            for natively in True, False:
                with self.subTest(scheme, natively=natively), socket.create_server(("127.0.0.1", 0)) as silent:
                    asyncio.run(cancel(f"{scheme}://127.0.0.1:{silent.getsockname()[1]}", natively))

"""A worker sends the outcomes of several jobs in one request."""

import asyncio
import json
import threading
from typing import Any
from unittest.mock import patch

import httpx
from support import LONG_LOCK, PATIENCE, Case, Proxy, api, both, done, eventually

from stela import Message, Reject, RejectedError
from stela._errors import PROBLEM
from stela._outcomes import Outcomes


class Batches(Case):
    def settle(self, outcomes: list[tuple[str, str, Any]], error: Any = lambda _: None) -> list[Any]:
        """Returns the requests for outcomes that arrive together."""

        async def acknowledge(body: object) -> None:
            bodies.append(body)
            if rejection := error(body):
                raise rejection

        async def run() -> None:
            sender = Outcomes(acknowledge)
            await asyncio.gather(*(sender.settle(receipt, outcome, **details) for receipt, outcome, details in outcomes))

        bodies: list[Any] = []
        asyncio.run(run())
        return bodies

    def test_request_has_a_limit(self) -> None:
        bodies = self.settle([(str(n), "release", {"errors": "e"}) for n in range(250)])
        self.assertEqual([(len(body["release"]), len(body["errors"])) for body in bodies], [(100, 100), (100, 100), (50, 50)])

    def test_stale_receipt_repeats_nothing(self) -> None:
        stale = RejectedError(409, {"type": PROBLEM + "stale-receipt"})
        with self.assertLogs("stela"):
            self.assertEqual(self.settle([("a", "accept", {}), ("b", "accept", {})], lambda _: stale), [{"accept": ["a", "b"]}])

    def test_rejected_details_affect_only_their_receipt(self) -> None:
        outcomes = [("a", "accept", {}), ("b", "return", {"retryAfter": 2}), ("c", "reject", {"errors": "e"})]
        bodies = self.settle(outcomes, lambda body: "retryAfter" in body and RejectedError(400, {}))
        self.assertCountEqual(
            [body for body in bodies if "retryAfter" not in body],
            [{"accept": ["a"]}, {"release": ["b"]}, {"reject": ["c"], "errors": {"c": "e"}}],
        )

    @both
    def test_outcomes_gather_during_a_request_and_outlast_a_stop(self) -> None:
        def respond(request: httpx.Request) -> httpx.Response:
            if request.url.path.endswith("/acknowledge"):
                bodies.append(json.loads(request.content))
                eventually(lambda: settle.call_count == 8)
            return api.send(request)

        def handle(message: Message) -> None:
            if message.offset:  # The first outcome leaves although no other job ends.
                eventually(lambda: bodies)
            if message.offset == 7:
                raise Reject

        bodies: list[Any] = []
        for n in range(8):
            done(self.topic.send(n))
        proxy = Proxy(self)
        proxy.respond, self.topic = respond, self.connect(proxy.address).topic(self.name)
        with patch.object(Outcomes, "settle", autospec=True, side_effect=Outcomes.settle) as settle:
            with patch("stela._outcomes.PATIENCE", PATIENCE), self.assertLogs("stela"):
                self.work(8, handle, configs=LONG_LOCK, drain_timeout=PATIENCE)
        self.assertEqual([(len(body["accept"]), len(body.get("reject", []))) for body in bodies], [(1, 0), (6, 1)])
        self.assert_queue(accepted=7, failed=1)

    def test_request_that_hangs_does_not_hold_back_the_next(self) -> None:
        def respond(request: httpx.Request) -> httpx.Response:
            if request.url.path.endswith("/acknowledge") and not hanging.is_set():
                hanging.set()
                eventually(lambda: api.get("/v1/queues/" + self.name).json()["accepted"] == 1)
            return api.send(request)

        proxy, hanging = Proxy(self), threading.Event()
        for n in range(2):
            self.topic.send(n)
        proxy.respond, self.topic = respond, self.connect(proxy.address).topic(self.name)
        with self.assertNoLogs("stela"):
            self.work(2, lambda message: message.offset and hanging.wait(), configs=LONG_LOCK, drain_timeout=PATIENCE)
        self.assert_queue(accepted=2)

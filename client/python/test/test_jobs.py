"""Jobs, and what a worker does with them."""

import asyncio
import json
import math
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any
from unittest.mock import patch

import httpx
from support import LOCK, LONG_LOCK, PATIENCE, Case, Clock, Proxy, api, both, done, eventually

from stela import AsyncClient, Message, Reject, RejectedError


def configs(path: str) -> dict[str, str]:
    described = api.get("/v1" + path).json()
    return {config["name"]: config["value"] for config in described.get("settings") or described["configs"]}


class Jobs(Case):
    @both
    def test_options_of_a_job(self) -> None:
        self.topic = self.client.topic(name := self.name + ".jobs")
        done(self.topic.create(partitions=1, retention=timedelta(days=1)))
        self.assertEqual(
            [configs("/topics/" + name)[key] for key in ("retention.ms", "eventstore.enable")], ["86400000", "false"]
        )
        done(self.topic.send("later", delay=timedelta(hours=1)))
        id = done(self.topic.send("now", b"\xff", headers={"text": "ä", "bytes": b"\xfe"}))
        done(self.topic.send("again", 7, id=id))
        api.post(f"/v1/topics/{name}/records", content="1", headers={"content-type": "text/plain"}).raise_for_status()
        seen = self.work(3)
        self.assertEqual(
            [(m.json(), m.key, m.id) for m in seen], [("now", b"\xff", id), ("again", b"7", id), (1, None, name + "/0/3")]
        )
        self.assertEqual(seen[0].headers, {"text": "ä".encode(), "bytes": b"\xfe", "ce_id": id.encode()})
        self.assert_queue(accepted=3, delayed=1)

    def test_ignored_delay_is_reported_once(self) -> None:
        for n in range(2):
            self.topic.send(n, delay=3600)
        with self.assertLogs("stela") as logged:
            self.work(2, configs={"share.delays.enable": "false"})
        self.assertEqual(sum("come early" in line for line in logged.output), 1)
        with self.assertRaisesRegex(RejectedError, "--delays"):
            self.topic.send(3, delay=3600)

    @both
    def test_options_of_a_worker(self) -> None:
        def reject(_: Message) -> None:
            raise Reject

        done(self.topic.send(1))
        with self.assertLogs("stela"):
            self.work(1, reject, backoff=1.5, max_backoff=timedelta(minutes=1), dead_letters="dlq.own." + self.name)
        self.work(0)
        self.assertEqual(
            [configs("/queues/" + self.name)["share.retry.backoff." + key] for key in ("ms", "max.ms")], ["1500", "60000"]
        )
        eventually(lambda: api.get("/v1/queues/" + self.name).json()["deadLetters"] == 1)
        self.assertEqual(configs("/topics/dlq.own." + self.name)["retention.ms"], "-1")
        with self.assertNoLogs("stela"):
            self.work(0, dead_letters=False)
        self.assertEqual(configs("/queues/" + self.name)["errors.deadletterqueue.topic.name"], "")
        with self.assertLogs("stela"):
            self.work(0, configs={"errors.deadletterqueue.copy.record.enable": "true"})

    def test_dead_letter_has_the_message_and_cause_of_an_error(self) -> None:
        def reject(message: Message) -> None:
            raise Reject from causes[message.json()]

        causes = [FileNotFoundError(2, "missing", "a.pdf"), UnicodeDecodeError("ascii", b"secret", 0, 1, "bad \udcff")]
        for n in range(2):
            self.topic.send(n)
        with self.assertLogs("stela"):
            self.work(2, reject)
        eventually(lambda: api.get("/v1/queues/" + self.name).json()["deadLetters"] == 2)
        letters = api.get(f"/v1/topics/dlq.{self.name}/queues/{self.name}/messages").text
        self.assertIn("Reject: FileNotFoundError: [Errno 2] missing: 'a.pdf'", letters)
        self.assertIn("UnicodeDecodeError", letters)
        self.assertNotIn("secret", letters)

    @both
    def test_job_in_an_executor_has_the_outcome_of_its_future(self) -> None:
        for n in range(2):
            done(self.topic.send(n))
        with ThreadPoolExecutor() as pool, self.assertLogs("stela"):
            self.work(2, lambda message: pool.submit(divmod, 1, message.json()))
        status = api.get("/v1/queues/" + self.name).json()
        self.assertEqual((status["accepted"], status["backlog"]), (1, 1))

    @both
    def test_job_that_outlasts_the_drain_is_renewed_and_accepted(self) -> None:
        def block(message: Any) -> None:
            eventually(lambda: message.cancelled.requested)
            proxy.responses.clear()
            clock.skips.append(LOCK / 2)
            eventually(lambda: any(b"renew" in response.request.content for response in proxy.responses))

        proxy, clock = Proxy(self), Clock(self)
        self.topic = self.connect(proxy.address).topic(self.name)
        done(self.topic.send(1))
        self.work(1, block, drain_timeout=0, configs=LONG_LOCK)
        self.assert_queue(accepted=1)

    def test_finished_job_is_accepted_while_the_next_blocks_the_loop(self) -> None:
        self.setUp(AsyncClient)

        async def block(message: Message) -> None:
            await asyncio.sleep(0)
            finished.append(message)
            eventually(lambda: api.get("/v1/queues/" + self.name).json()["accepted"] == len(finished) - 1)

        finished: list[Message] = []
        for n in range(16):
            done(self.topic.send(n))
        self.work(16, block, drain_timeout=math.inf, configs=LONG_LOCK)
        self.assert_queue(accepted=16)

    @both
    def test_jobs_that_hold_the_interpreter_lock_keep_their_locks(self) -> None:
        """To all other threads, such a job is a jump of the clock. Together the jobs take longer than a lock."""

        def measure(request: httpx.Request) -> httpx.Response:
            body, now = json.loads(request.content), sum(clock.skips)
            for receipt in body.get("renew", []) + body.get("accept", []):
                if receipt not in accepted:
                    ages.append(now - renewed.get(receipt, 0))
                    renewed[receipt] = now
            accepted.update(body.get("accept", []))
            return api.send(request)

        ages: list[float] = []
        renewed: dict[str, float] = {}
        accepted: set[str] = set()
        for n in range(16):
            done(self.topic.send(n))
        proxy, clock = Proxy(self), Clock(self)
        proxy.respond, self.topic = measure, self.connect(proxy.address).topic(self.name)
        self.work(16, lambda _: clock.skips.append(LOCK / 10), drain_timeout=math.inf, configs=LONG_LOCK)
        self.assertLess(max(ages), LOCK)
        self.assert_queue(accepted=16)

    @both
    def test_only_an_outage_of_the_own_cluster_costs_no_attempt(self) -> None:
        proxy = Proxy(self)
        proxy.respond = lambda request: httpx.Response(429) if request.url.path.endswith("/records") else api.send(request)
        done(self.topic.send(1))
        self.topic, other = (self.connect(proxy.address).topic(self.name) for _ in range(2))
        targets = [other, self.topic]
        # Each rejection takes the whole timeout.
        with patch("stela._nodes.time") as clock, self.assertLogs("stela"):
            clock.monotonic = lambda: PATIENCE * sum(response.status_code == 429 for response in proxy.responses)
            seen = self.work(3, lambda _: targets and targets.pop().send(2), concurrency=1, backoff=0)
        self.assertEqual([message.deliveries for message in seen], [1, 1, 2])

    @both
    def test_closed_client_costs_no_attempt(self) -> None:
        async def close_and_send() -> None:
            await self.client.close()
            await self.topic.send(2)

        done(self.topic.send(1))
        with self.assertRaisesRegex(RuntimeError, "closed"):
            self.work(9, lambda _: close_and_send() if self.kind is AsyncClient else self.client.close() or self.topic.send(2))
        self.assert_queue(backlog=1)

    def test_job_whose_handler_closes_the_client_and_fails_is_given_up(self) -> None:
        def close_and_fail(message: Message) -> None:
            counts.append(message.deliveries)
            client.close()
            raise ValueError

        counts: list[int] = []
        done(self.topic.send(1))
        for _ in range(6):  # The queue repeats the only attempt five times.
            client = self.connect()
            with self.assertRaisesRegex(RuntimeError, "closed"), self.assertLogs("stela"):
                client.topic(self.name).work(self.name, close_and_fail, configs={"share.delivery.count.limit": "1"})
        self.assertEqual(counts, [1, 2, 3, 4, 5, 6])
        eventually(lambda: api.get("/v1/queues/" + self.name).json()["deadLetters"] == 1)

    @both
    def test_undone_work_costs_no_attempt(self) -> None:
        done(self.topic.send(1))
        with self.assertRaisesRegex(TypeError, "undone"):
            self.work(9, lambda _: (yield), concurrency=1)
        self.assert_queue(backlog=1)

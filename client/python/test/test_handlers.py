"""Handlers that hang or fail, and hosts that fail under them."""

import asyncio
import os
import threading
import time
from concurrent.futures import BrokenExecutor, Future, ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import suppress
from contextvars import ContextVar
from multiprocessing import get_context
from multiprocessing.pool import ThreadPool
from typing import Any, cast
from unittest.mock import patch

import anyio
from support import LOCK, LONG_LOCK, PATIENCE, Case, Clock, api, both, done, eventually

from stela import AsyncClient, Message, Reject

ONE_ATTEMPT = {"share.delivery.count.limit": "1"}


def caused(error: BaseException, cause: BaseException) -> BaseException:
    error.__cause__ = cause
    return error


class Handlers(Case):
    def send(self, count: int) -> None:
        for n in range(count):
            done(self.topic.send(n))

    def letters(self, count: int) -> list[str]:
        eventually(lambda: api.get("/v1/queues/" + self.name).json()["deadLetters"] == count)
        messages = api.get(f"/v1/topics/dlq.{self.name}/queues/{self.name}/messages").json()["messages"]
        return [message["error"] for message in messages]

    @both
    def test_each_job_starts_in_the_context_of_work(self) -> None:
        def handle(_: Message) -> None:
            seen.append(tenant.get())
            tenant.set("job")

        tenant, seen = ContextVar[str]("tenant"), list[str]()
        tenant.set("worker")
        self.send(2)
        self.work(2, handle, concurrency=1)
        self.assertEqual(seen, ["worker", "worker"])

    @both
    def test_broken_pool_stops_the_worker_and_costs_no_attempt(self) -> None:
        def submit(_: Message) -> Future[Any]:
            futures.append(future := pool.submit(time.sleep, PATIENCE))
            if len(futures) == 3:
                next(iter(pool._processes.values())).kill()
            return future

        futures: list[Future[Any]] = []
        self.send(6)
        with ProcessPoolExecutor(1, get_context("spawn")) as pool, self.assertLogs("stela"), self.assertRaises(BrokenExecutor):
            self.work(99, submit, concurrency=3, configs=ONE_ATTEMPT)
        self.assert_queue(backlog=6)

    def test_job_that_always_breaks_a_shared_pool_is_the_only_dead_letter(self) -> None:
        def submit(message: Message) -> Future[None]:
            return pool.submit(os._exit, 1) if message.json() == 1 else pool.submit(time.sleep, 0.1)

        self.send(4)
        # The pool's process is busy until the first four jobs have shared its end.
        with ProcessPoolExecutor(1, get_context("spawn")) as pool, self.assertLogs("stela"):
            calls = [pool.submit(time.sleep, PATIENCE) for _ in range(4)]
            barrier = threading.Barrier(4, lambda: next(iter(pool._processes.values())).kill())
            self.work(4, lambda _: calls[barrier.wait()], configs=ONE_ATTEMPT)
        for _restart in range(2):
            with ProcessPoolExecutor(1, get_context("spawn")) as pool, patch("stela._worker.logger"):
                self.work(2, submit, concurrency=4)
        self.assertIn("BrokenProcessPool", self.letters(1)[0])
        self.assert_queue(accepted=3, failed=1)

    def test_job_that_breaks_a_pool_by_itself_uses_its_attempts(self) -> None:
        def crash(_: Message) -> None:
            with ProcessPoolExecutor(1, get_context("spawn")) as pool:
                pool.submit(os._exit, 1).result()

        self.send(1)
        with self.assertLogs("stela"):
            self.work(1, crash, configs=ONE_ATTEMPT)
        self.assertIn("BrokenProcessPool", self.letters(1)[0])

    @both
    def test_pool_that_is_shut_down_costs_no_attempt(self) -> None:
        def submit(_: Message) -> Future[None]:
            future = pool.submit(print)
            pool.shutdown(wait=False, cancel_futures=True)
            return future

        pool, busy = ThreadPoolExecutor(1), threading.Event()
        self.addCleanup(busy.set)
        pool.submit(busy.wait)
        self.send(2)
        with self.assertRaisesRegex(RuntimeError, "after shutdown"):
            self.work(99, submit, concurrency=1)
        self.assert_queue(backlog=2)

    @both
    def test_worker_waits_for_a_call_in_a_pool_of_multiprocessing(self) -> None:
        self.send(2)
        with ThreadPool(1) as pool, self.assertLogs("stela"):
            self.work(2, lambda message: pool.apply_async(divmod, (1, message.json())), configs=ONE_ATTEMPT)
        self.assertIn("ZeroDivisionError", self.letters(1)[0])
        self.assert_queue(accepted=1, failed=1)

    @both
    def test_unfinished_call_in_a_pool_of_multiprocessing_is_handed_back(self) -> None:
        never = threading.Event()
        self.addCleanup(never.set)
        self.send(1)
        with ThreadPool(1) as pool:
            self.work(1, lambda _: pool.apply_async(never.wait), drain_timeout=0.2, configs=ONE_ATTEMPT)
        self.assert_queue(accepted=0, backlog=1)

    @both
    def test_log_identifies_a_failed_job(self) -> None:
        done(self.topic.send(1, id="welcome-ada"))
        with self.assertLogs("stela") as logged:
            self.work(1, lambda _: 1 / 0, configs=ONE_ATTEMPT)
        self.assertIn(f"message {self.name}/0/0 (id 'welcome-ada', attempt 1) failed", logged.output[-1])

    def test_repeated_cancellation_lets_a_job_finish(self) -> None:
        async def work(is_anyio: bool) -> list[str]:
            async def handle(_: Message) -> None:
                for _turn in range(10):
                    (scope if is_anyio else task).cancel()
                    await asyncio.sleep(0)
                steps.append("finished")

            steps, task = list[str](), cast(asyncio.Task[Any], asyncio.current_task())
            with anyio.CancelScope() as scope, suppress(asyncio.CancelledError):
                await self.topic.work(self.name, handle)
            return [*steps, "returned"]

        self.setUp(AsyncClient)
        for is_anyio in True, False:
            self.send(1)
            self.assertEqual(done(work(is_anyio)), ["finished", "returned"])
        self.assert_queue(accepted=2)

    def test_unsupported_hosts_are_named(self) -> None:
        for library, module in ("gevent", "gevent.thread"), ("eventlet", "eventlet.green.thread"):
            with patch("stela._threads._thread") as green, self.assertRaisesRegex(RuntimeError, "without " + library):
                green.get_ident.__module__ = module
                self.work(0)
        with self.assertRaisesRegex(RuntimeError, "trio"):
            AsyncClient().topic("t").send(1).send(None)

    @both
    def test_handler_that_reaches_its_time_limit_fails_and_makes_room(self) -> None:
        async def resist(message: Message) -> None:
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            if message.json() == 0:
                await asyncio.Event().wait()

        def wait(message: Message) -> None:
            (message.cancelled if message.json() else end).wait()

        end = threading.Event()
        self.addCleanup(end.set)
        self.send(2)
        with self.assertLogs("stela"):
            self.work(2, resist if self.kind is AsyncClient else wait, concurrency=1, handler_timeout=0.05, configs=ONE_ATTEMPT)
        self.assertEqual(["the handler timed out after 0.05 s" in letter for letter in self.letters(2)], [True, True])

    @both
    def test_waiting_in_a_pool_until_the_time_limit_costs_no_attempt(self) -> None:
        waiting = Future[None]()
        self.send(1)
        self.work(1, lambda _: waiting, handler_timeout=1)
        self.assertTrue(waiting.cancelled())
        self.assert_queue(backlog=1)

    @both
    def test_time_limit_begins_when_the_pool_starts_the_job(self) -> None:
        class Call(Future[None]):
            def running(self) -> bool:
                """The pool starts the job just as its wait reaches the limit, and the job then takes no time."""
                self.set_running_or_notify_cancel()
                clock.skips.append(600)
                asyncio.get_running_loop().call_soon(self.set_result, None)
                return True

        clock, call = Clock(self), Call()
        self.send(1)
        with patch.object(call, "cancel") as cancel:
            self.work(1, lambda _: call, handler_timeout=600, configs=LONG_LOCK, drain_timeout=LOCK)
        cancel.assert_not_called()
        self.assert_queue(accepted=1)

    @both
    def test_long_handler_is_logged(self) -> None:
        def handle(_: Message) -> None:
            clock.skips.append(LOCK)
            eventually(lambda: any("attempt 1) is still running after" in line for line in logged.output))

        clock = Clock(self)
        self.send(1)
        with self.assertLogs("stela") as logged:
            self.work(1, handle, drain_timeout=10 * LOCK, configs=LONG_LOCK)
        self.assertEqual(sum("handler_timeout" in line for line in logged.output), 1)

    @both
    def test_dead_letter_names_the_cause(self) -> None:
        def fail(message: Message) -> None:
            raise errors[message.json()]

        def full() -> Exception:
            return ValueError("mailbox is full")

        handling = KeyError("fallback")
        handling.__context__ = full()
        errors = [
            BaseExceptionGroup("errors in a TaskGroup", [OSError("other"), BaseExceptionGroup("inner", [full()])]),
            BaseExceptionGroup("errors in a TaskGroup", [asyncio.CancelledError(), caused(OSError(), full())]),
            caused(OSError("x" * 5000), caused(OSError("cannot send"), full())),
            handling,
        ]
        self.send(len(errors))
        with self.assertLogs("stela"):
            self.work(len(errors), fail, configs=ONE_ATTEMPT)
        for letter in self.letters(len(errors)):
            self.assertIn("ValueError: mailbox is full", letter)

    def test_reject_in_a_task_group_gives_the_job_up(self) -> None:
        async def reject() -> None:
            raise Reject("no such mailbox")

        async def handle(_: Message) -> None:
            async with anyio.create_task_group() as group:
                group.start_soon(reject)

        self.setUp(AsyncClient)
        self.send(1)
        with self.assertLogs("stela"):
            self.work(1, handle)
        self.assertEqual(self.letters(1), ["a worker rejected the record: Reject: no such mailbox"])

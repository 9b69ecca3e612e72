"""A module-level client works in every usual process model."""

from concurrent.futures import ThreadPoolExecutor

from support import Case, both, done

from stela import AsyncClient, Event


class Processes(Case):
    def test_forked_processes_get_their_own_responses(self) -> None:
        wrong = self.program("""
            async def read(key):
                return [event async for event in async_topic.stream(key).read()]
            def look(key):
                return sum(event.data != key for _ in range(10) for event in [*topic.stream(key).read(), *asyncio.run(read(key))])
            for key in "abcd":
                topic.stream(key).append("none", [Event("t", key)])
            loop = asyncio.new_event_loop()
            loop.run_until_complete(read("a"))
            with multiprocessing.get_context("fork").Pool(4) as pool:
                print(pool.map(look, "abcd", 1), look("a"), len(loop.run_until_complete(read("a"))))
        """)
        self.assertEqual(wrong, "[0, 0, 0, 0] 0 1")

    def test_parent_and_child_continue_a_subscription(self) -> None:
        versions = self.program("""
            stream = topic.stream("a")
            stream.append("none", [Event("t")])
            events = stream.subscribe()
            next(events)
            stream.append(0, [Event("t")])
            if os.fork():
                os.wait()
            print(next(events).version)
        """)
        self.assertEqual(versions, "1\n1")

    def test_event_loops_in_several_threads(self) -> None:
        self.setUp(AsyncClient)
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda n: done(self.topic.stream("a").append("any", [Event("t", n)])), range(20)))
        self.assertEqual(sorted(self.stored()), list(range(20)))

    @both
    def test_with_opens_a_closed_client(self) -> None:
        done(self.client.close())
        with self.assertRaisesRegex(RuntimeError, "closed"):
            done(self.topic.send(1, "a"))
        done(self.client.__aenter__() if self.kind is AsyncClient else self.client.__enter__())
        done(self.topic.send(2, "a"))
        self.assertEqual(self.stored(), [2])

    def test_worker_outlives_the_main_thread(self) -> None:
        self.program("""
            stop, started = threading.Event(), threading.Event()
            def handle(message):
                started.set()
                threading.main_thread().join()
                topic.send(message.json() + 1) if message.json() < 3 else stop.set()
            topic.send(1)
            threading.Thread(target=lambda: topic.work(name, handle, stop=stop)).start()
            started.wait()
        """)
        self.assert_queue(accepted=3)

    def test_exit_drains_a_daemon_worker(self) -> None:
        for job, drain, backlog in ("threading.main_thread().join()", 3600, 0), ("threading.Event().wait()", 0, 1):
            self.program(f"""
                started = threading.Event()
                def handle(message):
                    started.set()
                    {job}
                topic.send(1)
                threading.Thread(target=lambda: topic.work(name, handle, drain_timeout={drain}), daemon=True).start()
                started.wait()
            """)
            self.assert_queue(accepted=1, backlog=backlog)

    def test_exit_waits_for_a_thread_that_a_handler_has_started(self) -> None:
        printed = self.program("""
            stop = threading.Event()
            def later():
                threading.main_thread().join()
                print(threading.current_thread().daemon)
            topic.send(1)
            topic.work(name, lambda _: threading.Thread(target=later).start() or stop.set(), stop=stop)
        """)
        self.assertEqual(printed, "False")

    def test_abandoned_event_loop_costs_no_attempt(self) -> None:
        self.topic.send(1)
        for end in "loop.close()", "pass":
            self.program(f"""
                async def handle(message):
                    loop.stop()
                    await asyncio.Event().wait()
                loop = asyncio.new_event_loop()
                worker = loop.create_task(async_topic.work(name, handle))
                loop.run_forever()
                {end}
            """)
            self.assert_queue(backlog=1)

    def test_signal_that_reaches_another_thread_stops_the_worker(self) -> None:
        self.program("""
            import signal
            stop = threading.Event()
            signal.signal(signal.SIGTERM, lambda *_: stop.set())
            topic.send(1)
            topic.work(name, lambda _: signal.raise_signal(signal.SIGTERM), stop=stop)
        """)
        self.assert_queue(accepted=1)

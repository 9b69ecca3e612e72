"""A pool of threads that, unlike ThreadPoolExecutor, keeps working after the main thread has ended."""

import _thread
import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any


def check_real_threads() -> None:
    """Among green threads, the whole program would see the worker's event loop, and a busy handler would stop the renewals."""
    if (library := _thread.get_ident.__module__.partition(".")[0]) in ("gevent", "eventlet"):
        raise RuntimeError(f"a worker needs real threads, which {library} has replaced: run it in a process without {library}")


class Daemon(threading.Thread):
    """Does not pass on that it is a daemon, or the program's exit would kill the threads that a handler has started."""

    def __init__(self, target: Callable[[], None], starts_daemons: bool) -> None:
        super().__init__(target=target, name="stela", daemon=True)
        self._starts_daemons, self._has_begun = starts_daemons, False

    @property
    def daemon(self) -> bool:  # type: ignore[override]
        # Python decides before `run` whether to wait for this thread. After that, only new threads read the flag.
        return self._starts_daemons or not self._has_begun

    def run(self) -> None:
        self._has_begun = True
        super().run()


class Threads:
    """Starts threads as they are needed. One thread at a time may use it."""

    def __init__(self, limit: int) -> None:
        self._limit, self._count, self._idle = limit, 0, threading.Semaphore(0)
        self._starts_daemons = threading.current_thread().daemon
        self._calls: SimpleQueue[tuple[Callable[[], object], Future[Any]] | None] = SimpleQueue()

    def submit[T](self, call: Callable[[], T]) -> Future[T]:
        """Makes a call that cannot be cancelled."""
        if self._count < self._limit and not self._idle.acquire(blocking=False):
            try:
                Daemon(self._serve, self._starts_daemons).start()
                self._count += 1
            except RuntimeError:  # The process gets no more threads, so the call waits for one of the others.
                if not self._count:
                    raise
        result: Future[T] = Future()
        result.set_running_or_notify_cancel()
        self._calls.put((call, result))
        return result

    def grow(self) -> None:
        """Allows another thread in place of one whose call may never return."""
        self._limit += 1

    def close(self) -> None:
        """Lets the threads end after their calls."""
        for _ in range(self._count):
            self._calls.put(None)

    def _serve(self) -> None:
        for call, result in iter(self._calls.get, None):
            try:
                result.set_result(call())
            except BaseException as error:
                result.set_exception(error)
            self._idle.release()

"""Closes the event loop under a running job, as Ctrl-C does. The argument is a node's address."""

import asyncio
import sys
from contextlib import suppress

from stela import AsyncClient, Message


async def main() -> asyncio.Task[None]:
    topic, started = AsyncClient(sys.argv[1]).topic("jobs"), asyncio.Event()

    async def handle(_: Message) -> None:
        started.set()
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

    await topic.create()
    await topic.send(1)
    worker = asyncio.create_task(topic.work("jobs", handle, concurrency=1))
    await started.wait()
    return worker


asyncio.run(main())

"""Sends the outcomes of a worker's jobs to the queue, several in one request."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple

from ._errors import RejectedError, StelaError
from ._nodes import logger

MAX_RECEIPTS = 100  # A request stays within the nodes' limits, even if each receipt has an error of the greatest length.
PATIENCE = 0.05  # A request that takes more seconds than this does not delay the next one any further.


class Settlement(NamedTuple):
    receipt: str
    outcome: str
    details: Mapping[str, object]
    """The receipt's values in the request's members errors and retryAfter."""


class Outcomes:
    """An outcome never waits for other jobs. Only those that arrive during a request gather for the next one.

    Only the worker's event loop uses it.
    """

    def __init__(self, acknowledge: Callable[[object], Awaitable[None]]) -> None:
        self._acknowledge = acknowledge
        self._gathered: list[Settlement] = []
        """The latest task will send them. The list is empty if that task has begun its request."""
        self._latest: asyncio.Task[None] | None = None

    def settle(self, receipt: str, outcome: str, **details: object) -> Awaitable[None]:
        """The result is ready once the queue has the outcome, or a warning is logged. Others share it, so do not cancel it."""
        if not self._latest or len(self._gathered) in (0, MAX_RECEIPTS):
            previous, self._gathered = None if self._gathered else self._latest, []
            self._latest = asyncio.create_task(self._send_after(previous, self._gathered))
        self._gathered.append(Settlement(receipt, outcome, details))
        return self._latest

    async def _send_after(self, previous: asyncio.Task[None] | None, batch: list[Settlement]) -> None:
        if previous and not previous.done():
            await asyncio.wait([previous], timeout=PATIENCE)
        if self._gathered is batch:
            self._gathered = []
        await self._send(batch)

    async def _send(self, batch: list[Settlement]) -> None:
        body: dict[str, Any] = {}
        for receipt, outcome, details in batch:
            body.setdefault(outcome, []).append(receipt)
            for name, value in details.items():
                body.setdefault(name, {})[receipt] = value
        try:
            await self._acknowledge(body)
        except StelaError as error:
            # A stale receipt does not affect the others, but any other rejection concerns the whole request.
            status = error.status if isinstance(error, RejectedError) and error.kind != "stale-receipt" else None
            receipt, _, details = batch[0]
            if status and len(batch) > 1:
                await asyncio.gather(*(self._send([one]) for one in batch))
            elif status == 400 and "retryAfter" in details:  # The record would expire first, so the back-off applies.
                await self._send([Settlement(receipt, "release", {})])
            else:
                logger.warning("%s may be delivered again: %s", "messages" if len(batch) > 1 else "a message", error)

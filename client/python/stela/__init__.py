"""A client for the event store and the queues of Stela."""

from ._async import AsyncClient, AsyncStream, AsyncTopic
from ._errors import ConflictError, OutcomeUnknownError, RejectedError, StelaError, UnavailableError
from ._events import Appended, Batch, Committed, Condition, Event, Expected, Match, StoredEvent
from ._jobs import Message, Reject
from ._sync import Client, Stream, Topic

__all__ = [
    "Appended", "AsyncClient", "AsyncStream", "AsyncTopic", "Batch", "Client", "Committed", "Condition", "ConflictError",
    "Event", "Expected", "Match", "Message", "OutcomeUnknownError", "Reject", "RejectedError", "StelaError", "StoredEvent",
    "Stream", "Topic", "UnavailableError",
]  # fmt: skip

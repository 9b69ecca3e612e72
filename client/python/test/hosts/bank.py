"""What the hosts of tests/clients/polyglot have in common."""

import os
from dataclasses import dataclass
from urllib.request import ProxyHandler, build_opener

from stela import Event, Message, StoredEvent

mail = build_opener(ProxyHandler({}))


class NoFunds(Exception):
    pass


@dataclass
class Moved:
    amount: int


def withdraw(history: list[StoredEvent]) -> list[Event]:
    if sum(event.data["amount"] for event in history) < 30:
        raise NoFunds
    return [Event("moved", Moved(-30))]


def send_mail(message: Message) -> None:
    mail.open(f"{os.environ['MAIL_URL']}/{message.id}").close()

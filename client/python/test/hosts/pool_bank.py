"""The bank in multiprocessing. A forked pool makes the calls, and a spawned process works on the jobs."""

import multiprocessing
import os
import signal
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from bank import NoFunds, send_mail, withdraw

from stela import Client

client = Client(os.environ["STELA_HTTP"])
ledger, jobs = client.topic("ledger"), client.topic("jobs")
ledger.create()
jobs.create(retention=3600)


def post(route: str, *names: str) -> int:
    try:
        if route == "jobs":
            jobs.send({"to": "ada"}, id=names[0])
        else:
            ledger.stream(names[0]).handle(names[1], withdraw)
    except NoFunds:
        return 409
    return 200


def work() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    jobs.work("mailers", send_mail)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.send_response_only(pool.apply(post, self.path.split("/")[1:]))
        self.end_headers()

    def do_GET(self) -> None:
        self.send_response_only(200)
        self.end_headers()
        if account := self.path.partition("/follow/")[2]:
            with suppress(ConnectionError):
                for event in ledger.stream(account).subscribe():
                    self.wfile.write(b"%d\n" % event.version)


class Server(ThreadingHTTPServer):
    request_queue_size = 2048


if __name__ == "__main__":
    with multiprocessing.get_context("fork").Pool(4) as pool:
        multiprocessing.get_context("spawn").Process(target=work, daemon=True).start()
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        Server(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()

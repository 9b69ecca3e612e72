"""The bank in Flask. With --preload, gunicorn forks after the client has connected, and while the worker's threads run."""

import os
import threading

from bank import NoFunds, send_mail, withdraw
from flask import Flask, Response

from stela import Client

app, client = Flask(__name__), Client(os.environ["STELA_HTTP"])
ledger, jobs = client.topic("ledger"), client.topic("jobs")
ledger.create()
jobs.create(retention=3600)
threading.Thread(target=jobs.work, args=("mailers", send_mail), daemon=True).start()


@app.get("/ready")
def ready() -> str:
    return ""


@app.post("/withdraw/<account>/<id>")
def command(account: str, id: str) -> Response:
    try:
        ledger.stream(account).handle(id, withdraw)
    except NoFunds:
        return Response(status=409)
    return Response()


@app.post("/jobs/<id>")
def send(id: str) -> str:
    return jobs.send({"to": "ada"}, id=id)


@app.get("/follow/<account>")
def follow(account: str) -> Response:
    return Response(f"{event.version}\n" for event in ledger.stream(account).subscribe())

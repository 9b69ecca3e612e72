"""The bank in FastAPI."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from bank import NoFunds, send_mail, withdraw
from fastapi import FastAPI, Response
from fastapi.responses import StreamingResponse

from stela import AsyncClient

client = AsyncClient(os.environ["STELA_HTTP"])
ledger, jobs = client.topic("ledger"), client.topic("jobs")


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with client:
        await ledger.create()
        await jobs.create(retention=3600)
        stop = asyncio.Event()
        worker = asyncio.create_task(jobs.work("mailers", lambda job: asyncio.to_thread(send_mail, job), stop=stop))
        yield
        stop.set()
        await worker


app = FastAPI(lifespan=lifespan)


@app.get("/ready")
async def ready() -> str:
    return ""


@app.post("/withdraw/{account}/{id}")
async def command(account: str, id: str) -> Response:
    try:
        await ledger.stream(account).handle(id, withdraw)
    except NoFunds:
        return Response(status_code=409)
    return Response()


@app.post("/jobs/{id}")
async def send(id: str) -> str:
    return await jobs.send({"to": "ada"}, id=id)


@app.get("/follow/{account}")
async def follow(account: str) -> Response:
    return StreamingResponse(f"{event.version}\n" async for event in ledger.stream(account).subscribe())

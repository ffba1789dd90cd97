"""Customers' servers, each on its own loopback address. They run in a separate process."""

import asyncio
import json
import multiprocessing
import re
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from ipaddress import IPv4Address
from multiprocessing.connection import Connection

FIRST_ADDRESS = IPv4Address("127.1.0.1")
SLOW_SECONDS = 0.3


class Behaviour(Enum):
    ACCEPT = "accept"
    REFUSE = "refuse"
    FAIL = "fail"
    HANG = "hang"
    SLOW = "slow"
    """Accepts after `SLOW_SECONDS`. Its delays are not recorded."""


@dataclass
class Receivers:
    urls: list[str]
    pipe: Connection
    known_delays: list[float] = field(default_factory=list)

    def delays(self) -> list[float]:
        """Returns the seconds from each accepted delivery's `sent` field until its first arrival."""
        self.pipe.send(None)
        self.known_delays += self.pipe.recv()
        return self.known_delays


@contextmanager
def start_receivers(behaviours: Sequence[Behaviour]) -> Iterator[Receivers]:
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("spawn").Process(target=run, args=(behaviours, theirs))
    process.start()
    theirs.close()
    try:
        yield Receivers(ours.recv(), ours)
    finally:
        process.kill()
        process.join()


def run(behaviours: Sequence[Behaviour], pipe: Connection) -> None:
    asyncio.run(serve(behaviours, pipe))


async def serve(behaviours: Sequence[Behaviour], pipe: Connection) -> None:
    seen: set[str] = set()
    delays: list[float] = []

    async def respond(
        behaviour: Behaviour, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                headers = dict(re.findall(r"\n(.+?): (.*)\r", (await reader.readuntil(b"\r\n\r\n")).decode()))
                body = await reader.readexactly(int(headers["content-length"]))
                if behaviour is Behaviour.FAIL:
                    writer.write(b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n")
                elif behaviour is not Behaviour.HANG:
                    if behaviour is Behaviour.SLOW:
                        await asyncio.sleep(SLOW_SECONDS)
                    elif headers["webhook-id"] not in seen:
                        seen.add(headers["webhook-id"])
                        delays.append(time.monotonic() - json.loads(body)["sent"])
                    writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    sockets = [socket.socket() for _ in behaviours]
    for number, (behaviour, listener) in enumerate(zip(behaviours, sockets, strict=True)):
        listener.bind((str(FIRST_ADDRESS + number), 0))
        # A socket that is bound but does not listen refuses connections, and keeps others off its port.
        if behaviour is not Behaviour.REFUSE:
            await asyncio.start_server(partial(respond, behaviour), sock=listener)
    pipe.send(["http://{}:{}/hook".format(*listener.getsockname()) for listener in sockets])
    while True:
        await asyncio.to_thread(pipe.recv)
        pipe.send(delays)
        delays.clear()

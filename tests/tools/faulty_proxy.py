"""A TCP proxy that drops answers and delivers requests late, after it has closed the caller's connection."""

import asyncio
import collections
import contextlib
import random
import socket
from collections.abc import Sequence

from relay import HOST, ServerThread

PIECE_BYTES = 64 << 10
LATE_SECONDS_MAX = 2.0
# How long a late request keeps its connection. A server drops a write whose client has left.
ANSWER_SECONDS = 1.0


class FaultyProxies(ServerThread):
    """Runs proxies on one thread. They are faithful until `is_faulty` is set."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.is_faulty = False
        self.faults: collections.Counter[str] = collections.Counter()
        self.random = random.Random(seed)

    def add(self, port: int, targets: Sequence[int], one_in: int) -> None:
        """Passes each connection to `port` on to any of the ports `targets`. One read in `one_in` meets a fault."""

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
                far_reader, far_writer = await self.connect(targets)
                with contextlib.closing(far_writer):
                    await asyncio.gather(
                        self.pass_requests(reader, writer, far_writer, one_in),
                        self.pass_answers(far_reader, writer, one_in),
                    )

        start = asyncio.start_server(serve, sock=socket.create_server((HOST, port)))
        self.servers.append(asyncio.run_coroutine_threadsafe(start, self.loop).result())

    async def connect(self, targets: Sequence[int]) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        for port in self.random.sample(targets, len(targets)):
            with contextlib.suppress(OSError):
                return await asyncio.open_connection(HOST, port)
        raise ConnectionRefusedError

    def strikes(self, fault: str, one_in: int) -> bool:
        is_struck = self.is_faulty and self.random.randrange(one_in) == 0
        self.faults[fault] += is_struck
        return is_struck

    async def pass_requests(
        self, reader: asyncio.StreamReader, caller: asyncio.StreamWriter, callee: asyncio.StreamWriter, one_in: int
    ) -> None:
        with contextlib.closing(callee), contextlib.suppress(OSError):
            while piece := await reader.read(PIECE_BYTES):
                if self.strikes("late request", one_in):
                    caller.close()
                    await asyncio.sleep(self.random.uniform(0, LATE_SECONDS_MAX))
                    callee.write(piece + await reader.read())
                    await asyncio.sleep(ANSWER_SECONDS)
                    return
                callee.write(piece)
                await callee.drain()

    async def pass_answers(self, reader: asyncio.StreamReader, caller: asyncio.StreamWriter, one_in: int) -> None:
        with contextlib.closing(caller), contextlib.suppress(OSError):
            while (piece := await reader.read(PIECE_BYTES)) and not self.strikes("dropped answer", one_in):
                if not caller.is_closing():
                    caller.write(piece)
                    await caller.drain()

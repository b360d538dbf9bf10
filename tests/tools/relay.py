"""A TCP relay that delays and limits what passes, like a slow line."""

import asyncio
import contextlib
import dataclasses
import socket
import threading
import time

HOST = "127.0.0.1"
PIECE_BYTES = 16 << 10
# What a router queues in front of a slow line.
BUFFER_BYTES = 64 << 10


@dataclasses.dataclass
class Line:
    """The conditions of a line. A test may change them at any time, and several relays may share them."""

    round_trip_seconds: float = 0
    megabits: float | None = None
    drops_everything: bool = False
    carried_bytes: int = 0
    # When each direction is free again.
    busy_until: list[float] = dataclasses.field(default_factory=lambda: [0.0, 0.0])

    async def occupy(self, direction: int, size: int) -> None:
        self.carried_bytes += size
        if self.megabits is not None:
            begin = max(time.monotonic(), self.busy_until[direction])
            self.busy_until[direction] = begin + size * 8 / self.megabits / 1e6
            await asyncio.sleep(self.busy_until[direction] - time.monotonic())


class ServerThread:
    """Runs the TCP servers in `servers` on one thread, until it is closed."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self.servers: list[asyncio.Server] = []
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    def close(self) -> None:
        async def end() -> None:
            for server in self.servers:
                server.close()
            others = asyncio.all_tasks() - {asyncio.current_task()}
            for task in others:
                task.cancel()
            await asyncio.gather(*others, return_exceptions=True)

        asyncio.run_coroutine_threadsafe(end(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()


class Relays(ServerThread):
    """Runs relays on one thread."""

    def add(self, port: int, target_port: int, line: Line) -> None:
        async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
                far_reader, far_writer = await asyncio.open_connection(HOST, target_port, limit=BUFFER_BYTES)
                with contextlib.closing(far_writer):
                    await asyncio.gather(carry(reader, far_writer, line, 0), carry(far_reader, writer, line, 1))

        listener = socket.create_server((HOST, port))
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        start = asyncio.start_server(connect, sock=listener, limit=BUFFER_BYTES)
        self.servers.append(asyncio.run_coroutine_threadsafe(start, self.loop).result())


async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, line: Line, direction: int) -> None:
    """Passes one direction of a connection on, in order, until it ends."""
    under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(1024)

    async def send() -> None:
        with contextlib.suppress(OSError):
            while piece := await reader.read(PIECE_BYTES):
                while line.drops_everything:
                    await asyncio.sleep(0.05)
                await line.occupy(direction, len(piece))
                await under_way.put((time.monotonic() + line.round_trip_seconds / 2, piece))
        await under_way.put((0, b""))

    async def arrive() -> None:
        with contextlib.closing(writer):
            while True:
                due, piece = await under_way.get()
                if not piece:
                    return
                await asyncio.sleep(due - time.monotonic())
                writer.write(piece)
                await writer.drain()

    await asyncio.gather(send(), arrive())

"""A client for the JSON gateway of one etcd member. It never retries, so each call is one operation in the history."""

import asyncio
from base64 import b64decode
from typing import Any, Final

import httptools
import msgspec

from consensus_bench.contract import Command
from consensus_bench.live.wire import LOOPBACK
from consensus_bench.simulation.operations import NEVER

MAX_CONNECTIONS: Final = 1024
_VALUE_BYTES: Final = 8
_READ_BYTES: Final = 1 << 16
_MAX_TRANSACTION_OPS = 128
_MAX_TRANSACTION_BYTES = 1 << 20
# gRPC status codes; api/v3rpc/rpctypes/error.go assigns them to etcd's errors.
_INVALID_ARGUMENT = 3
_PERMISSION_DENIED = 7
_RESOURCE_EXHAUSTED = 8
_UNAVAILABLE = 14
_DATA_LOSS = 15


class RequestFailed(Exception):
    """etcd returned an error, or the connection broke. A write may still have taken effect."""

    def __init__(self, message: str = "", code: int | None = None) -> None:
        super().__init__(message)
        self.code = code

    @property
    def is_unavailable(self) -> bool:
        """Whether etcd's own client would repeat the request if it is a read."""
        return self.code == _UNAVAILABLE

    @property
    def is_permanent(self) -> bool:
        """Whether the error lasts until an operator intervenes."""
        if self.code == _RESOURCE_EXHAUSTED:
            return "too many requests" not in str(self)  # that one is backpressure
        return self.code in (_INVALID_ARGUMENT, _PERMISSION_DENIED, _DATA_LOSS)


class _ErrorBody(msgspec.Struct):
    code: int
    message: str


class Gateway:
    """A pool of keep-alive HTTP connections, each with at most one request in flight."""

    def __init__(self, port: int) -> None:
        self.port = port
        self._idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        self._slots = asyncio.Semaphore(MAX_CONNECTIONS)

    async def execute(self, command: Command) -> int:
        """Run a get as a linearizable range request, a put as a put, and a swap as a put with ``prev_kv``.

        Returns the value that a get read or a swap replaced. The result is ``NEVER`` for a put or a missing key,
        and for a preloaded record, which holds 0.
        """
        key = str(command.key).encode()
        if command.kind == "get":
            pair = (await self.call("kv/range", key=key)).get("kvs", [None])[0]
        else:
            value = command.value.to_bytes(_VALUE_BYTES).ljust(command.size, b"\0")
            pair = (await self.call("kv/put", key=key, value=value, prev_kv=command.kind == "swap")).get("prev_kv")
        return (pair and int.from_bytes(b64decode(pair["value"])[:_VALUE_BYTES])) or NEVER

    async def preload(self, records: int, size: int) -> None:
        """Store zeros under the first ``records`` keys, in transactions within etcd's default limits."""
        value = bytes(max(size, _VALUE_BYTES))
        step = max(1, min(_MAX_TRANSACTION_OPS, _MAX_TRANSACTION_BYTES // len(value)))
        for first in range(0, records, step):
            keys = range(first, min(first + step, records))
            await self.call("kv/txn", success=[{"request_put": {"key": str(k).encode(), "value": value}} for k in keys])

    async def call(self, method: str, **fields: Any) -> Any:
        """POST to ``/v3/METHOD`` and return the decoded response. Fields of type bytes are sent as base64."""
        body = msgspec.json.encode(fields)
        head = f"POST /v3/{method} HTTP/1.1\r\nHost: {LOOPBACK}\r\nContent-Length: {len(body)}\r\n\r\n"
        try:
            async with self._slots:
                status, response = await self._exchange(head.encode() + body)
        except (ConnectionError, EOFError, httptools.HttpParserError) as error:
            raise RequestFailed("the connection failed") from error
        if status != 200:
            raise _failure(status, response)
        return msgspec.json.decode(response)

    async def _exchange(self, request: bytes) -> tuple[int, bytes]:
        reader, writer = self._idle.pop() if self._idle else await asyncio.open_connection(LOOPBACK, self.port)
        try:
            writer.write(request)
            response = await _read_response(reader)
        except BaseException:
            writer.transport.abort()
            raise
        self._idle.append((reader, writer))
        return response

    def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            self._idle.pop()[1].close()


def _failure(status: int, body: bytes) -> RequestFailed:
    try:
        error = msgspec.json.decode(body, type=_ErrorBody)
    except msgspec.MsgspecError, UnicodeError:
        return RequestFailed(f"HTTP status {status}")
    return RequestFailed(" ".join(error.message.split())[:200], error.code)


class _Body:
    """Collects what the HTTP parser reads of one response."""

    def __init__(self) -> None:
        self.chunks: list[bytes] = []
        self.is_complete = False

    def on_body(self, body: bytes) -> None:
        self.chunks.append(body)

    def on_message_complete(self) -> None:
        self.is_complete = True


async def _read_response(reader: asyncio.StreamReader) -> tuple[int, bytes]:
    body = _Body()
    parser = httptools.HttpResponseParser(body)
    while not body.is_complete:
        data = await reader.read(_READ_BYTES)
        if not data:
            raise EOFError
        parser.feed_data(data)
    return parser.get_status_code(), b"".join(body.chunks)

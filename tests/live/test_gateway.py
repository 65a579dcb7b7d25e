"""The client of etcd's gateway reads HTTP responses however they are framed and split."""

import asyncio

import pytest

from consensus_bench.live.etcd.gateway import Gateway, RequestFailed
from consensus_bench.live.wire import LOOPBACK

OK = b"HTTP/1.1 200 OK\r\n"
PLAIN = OK + b'Content-Length: 8\r\n\r\n{"a": 1}'
CHUNKED = OK + b'Transfer-Encoding: chunked\r\n\r\n4;name=x\r\n{"a"\r\n4\r\n: 1}\r\n0\r\nGrpc-Trailer-Status: 0\r\n\r\n'


def call_twice(response, piece, stays_open=True):
    async def serve(reader, writer):
        while await reader.read(4096):
            for start in range(0, len(response), piece):
                writer.write(response[start : start + piece])
                await asyncio.sleep(0)
            if not stays_open:
                break
        writer.close()

    async def main():
        async with await asyncio.start_server(serve, LOOPBACK, 0) as server:
            gateway = Gateway(server.sockets[0].getsockname()[1])
            try:
                return [await gateway.call("kv/range"), await gateway.call("kv/range")]
            finally:
                gateway.close()

    return asyncio.run(main())


@pytest.mark.parametrize("piece", [1, 1000])
@pytest.mark.parametrize("response", [PLAIN, CHUNKED])
def test_a_response_is_read_whole(response, piece):
    assert call_twice(response, piece) == [{"a": 1}, {"a": 1}]


@pytest.mark.parametrize("response", [PLAIN[:-1], CHUNKED[:-2], b"not HTTP\r\n\r\n"])
def test_a_broken_response_fails_the_request(response):
    with pytest.raises(RequestFailed):
        call_twice(response, 1000, stays_open=False)

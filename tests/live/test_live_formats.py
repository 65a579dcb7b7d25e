"""Properties of the wire format and the write-ahead log."""

from contextlib import closing, suppress
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from live_protocols import Origin, Relay, Slot

from consensus_bench.contract import NOOP, Command, HandOver
from consensus_bench.live import frames
from consensus_bench.live.codec import Codec
from consensus_bench.live.frames import FormatError, FrameStream
from consensus_bench.live.wal import WriteAheadLog

KEY = b"key"
CODEC = Codec()
seeded = settings(
    derandomize=True, database=None, deadline=None, max_examples=50, suppress_health_check=[HealthCheck.too_slow]
)
records = st.lists(st.binary(max_size=20), min_size=1, max_size=4)
integers = st.integers(-(2**63), 2**63 - 1)
texts = st.text("aä€\0", max_size=3)
scalars = st.none() | st.booleans() | integers | st.floats(allow_nan=False) | texts | st.binary(max_size=3)
commands = st.builds(Command, integers, integers, texts, integers | texts, integers, st.integers(0, 40))
slots = st.builds(Slot, commands, st.sampled_from(Origin))
relays = st.builds(Relay, slot=slots, via=st.frozensets(integers, max_size=1))
values = st.recursive(scalars | relays, lambda inner: st.lists(inner, max_size=3).map(tuple), max_leaves=5)


def framed(payloads, key=KEY):
    return list(map(FrameStream(key).encode, payloads))


def accepted_before_error(data):
    accepted = []
    with pytest.raises(FormatError):
        accepted.extend(FrameStream(KEY).decode(bytes(data)))
    return accepted


def complete_before(payloads, offset):
    return payloads[: sum(end <= offset for end in accumulate(map(len, framed(payloads))))]


@seeded
@given(records)
def test_stream_split_at_any_byte_yields_only_complete_frames(payloads):
    data = b"".join(framed(payloads))
    for offset in range(len(data) + 1):
        stream = FrameStream(KEY)
        first = list(stream.decode(data[:offset]))
        assert first == complete_before(payloads, offset)
        assert first + list(stream.decode(data[offset:])) == payloads


@seeded
@given(records, st.integers(1, 255))
def test_any_corrupt_byte_is_detected(payloads, mask):
    data = b"".join(framed(payloads))
    for offset in range(len(data)):
        corrupt = bytearray(data)
        corrupt[offset] ^= mask
        assert accepted_before_error(corrupt) == complete_before(payloads, offset)


@seeded
@given(records, st.binary(min_size=12))
def test_foreign_bytes_are_rejected(payloads, noise):
    assert accepted_before_error(b"".join(framed(payloads)) + noise) == payloads
    assert accepted_before_error(b"".join(framed(payloads, b"another run"))) == []


def test_missing_and_repeated_frames_are_detected():
    a, _, c = framed([b"a", b"b", b"c"])
    assert accepted_before_error(a + c) == accepted_before_error(a + a) == [b"a"]


def test_oversized_frame_is_rejected_from_its_header(monkeypatch):
    (frame,) = framed([bytes(101)])
    monkeypatch.setattr(frames, "MAX_FRAME_BYTES", 100)
    assert accepted_before_error(frame[:12]) == []
    with pytest.raises(FormatError):
        framed([bytes(101)])


@seeded
@given(values)
def test_codec_preserves_types_and_rejects_truncation(value):
    data = CODEC.encode(value)
    assert repr(CODEC.decode(data)) == repr(value)
    for length in range(len(data)):
        with pytest.raises(FormatError):
            CODEC.decode(data[:length])


@pytest.mark.slow
@seeded
@given(relays, st.binary(min_size=1, max_size=4))
def test_codec_returns_an_immutable_value_or_a_format_error(relay, noise):
    data = CODEC.encode(relay)
    for offset in range(len(data)):
        with suppress(FormatError):
            assert isinstance(hash(CODEC.decode(data[:offset] + noise + data[offset + len(noise) :])), int)


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(CODEC.encode(HandOver("one")), id="wrong field type"),
        pytest.param(msgspec.msgpack.encode([12345, 1]), id="unknown tag"),
        pytest.param(msgspec.msgpack.encode({"to": 1}), id="map"),
        pytest.param(b"\x92\x00" * 5000 + b"\x00", id="deep nesting"),
        pytest.param(b"\x80\x04K\x01.", id="pickle"),
    ],
)
def test_codec_rejects_ill_typed_values(data):
    with pytest.raises(FormatError):
        CODEC.decode(data)


def test_commands_carry_their_payload():
    assert 5000 < len(CODEC.encode(Command(1, 1, "put", 1, 1, size=5000))) < 5050
    assert CODEC.decode(CODEC.encode(NOOP)) is NOOP


@seeded
@given(records, st.data())
def test_log_truncates_a_torn_write_and_continues(payloads, data):
    content = b"".join(framed(payloads))
    length = data.draw(st.integers(0, len(content)))
    with TemporaryDirectory() as folder:
        path = Path(folder, "wal")
        path.write_bytes(content[:length])
        with closing(WriteAheadLog(path, KEY)) as log:
            log.commit([b"x", b"y"])
        with closing(WriteAheadLog(path, KEY)) as log:
            assert log.recovered == [*complete_before(payloads, length), b"x", b"y"]


@seeded
@given(records, st.data())
def test_corrupt_log_is_rejected_and_left_unchanged(payloads, data):
    content = bytearray(b"".join(framed(payloads)))
    content[data.draw(st.integers(0, len(content) - 1))] ^= data.draw(st.integers(1, 255))
    with TemporaryDirectory() as folder:
        path = Path(folder, "wal")
        path.write_bytes(content)
        with pytest.raises(FormatError):
            WriteAheadLog(path, KEY)
        assert path.read_bytes() == content

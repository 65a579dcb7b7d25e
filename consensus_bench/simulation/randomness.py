"""Named random streams derived from one seed, and batched samplers.

Each link, disk and client has its own stream, and each replica has one for its timers. An extra draw in one component
therefore affects no other, and all protocols see the same arrivals and jitter (common random numbers).
"""

import math
import random
from collections.abc import Callable, Iterator
from functools import partial
from hashlib import sha256
from itertools import chain, repeat
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

BATCH: Final = 512


def _digest(seed: int, names: tuple[object, ...]) -> int:
    text = "/".join([str(seed), *map(str, names)])
    return int.from_bytes(sha256(text.encode()).digest()[:16], "big")


def stream(seed: int, *names: object) -> np.random.Generator:
    """Return the generator identified by ``names``. With the same NumPy version, it is identical in every process."""
    import numpy as np

    return np.random.Generator(np.random.PCG64(_digest(seed, names)))


def plain_stream(seed: int, *names: object) -> random.Random:
    """Like ``stream``, but return a ``random.Random``, which is faster for single draws."""
    return random.Random(_digest(seed, names))


def _batches(draw: Callable[[int], NDArray[np.int64]]) -> Iterator[list[int]]:
    while True:
        yield draw(BATCH).tolist()


def sampler(draw: Callable[[int], NDArray[np.int64]]) -> Callable[[], int]:
    """Return a function that yields one value per call from batches of ``draw(count)``."""
    return partial(next, chain.from_iterable(_batches(draw)))


def constant(value: int) -> Callable[[], int]:
    """Return a sampler of a constant."""
    return partial(next, repeat(value))


def lognormal_ns(mean_ns: float, cv: float, rng: np.random.Generator) -> Callable[[], int]:
    """Return a sampler of log-normal times in whole nanoseconds, given their mean and coefficient of variation."""
    if mean_ns <= 0:
        return constant(0)
    if cv == 0:
        return constant(round(mean_ns))
    sigma = math.sqrt(math.log1p(cv * cv))
    mu = math.log(mean_ns) - sigma * sigma / 2
    return sampler(lambda count: rng.lognormal(mu, sigma, count).round().astype("int64"))

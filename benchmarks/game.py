"""Measures the CPU time in which the game answers a move. Usage: ``python -m benchmarks.game``.

An answer replays the whole game, so its cost grows with the number of moves. The games are random. The exit status is 1
if the median answer at 200 moves takes 200 ms or more.
"""

import statistics
import sys
import time
from random import Random

from consensus_bench.checking.game.answers import Question, answer
from consensus_bench.checking.game.game import Game
from consensus_bench.checking.game.moves import Move
from consensus_bench.checking.game.stages import shipped_stages

LENGTHS = (10, 50, 200)
GAMES = 5
BUDGET_MS = 200


def random_game(name: str, length: int, seed: int) -> list[Move]:
    """Play mostly deliveries, with some requests, timeouts and crashes."""
    game = Game(shipped_stages()[name])
    draw = Random(seed)
    for _ in range(length):
        me = draw.choice(game.running)
        moves = [Move("crash", (me,)), Move("request", (me,), draw.choice([*game.commands]))]
        moves += [Move("timeout", (me,), timer) for timer in game.timers(me)]
        moves += [game.move_of("deliver", each) for each in game.network.in_flight()] * 4
        game.play(draw.choice(moves))
    return game.played


def answer_ms(name: str, moves: list[Move]) -> float:
    question = Question("\n".join([f"protocol {name}", *map(str, moves)]))
    start = time.process_time()
    answer(shipped_stages(), question)
    return 1000 * (time.process_time() - start)


def main() -> int:
    print(f"{'ms per move, after':20}" + "".join(f"{length:>6} moves" for length in LENGTHS) + "  slowest game")
    highest = 0.0
    for name in (name for name, stage in shipped_stages().items() if stage.is_free):
        games = [random_game(name, max(LENGTHS), seed) for seed in range(GAMES)]
        times = [[answer_ms(name, moves[:length]) for moves in games] for length in LENGTHS]
        medians = [statistics.median(each) for each in times]
        print(f"{name:20}" + "".join(f"{median:12.0f}" for median in medians) + f"{max(times[-1]):14.0f}")
        highest = max(highest, medians[-1])
    return int(highest >= BUDGET_MS)


if __name__ == "__main__":
    sys.exit(main())

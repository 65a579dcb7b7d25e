"""A task for a lab that takes no time."""

from typing import NamedTuple


class Square(NamedTuple):
    number: int

    @property
    def weight(self):
        return self.number


def square(store, task):
    return store.result(str(task.number), int, lambda: task.number**2)

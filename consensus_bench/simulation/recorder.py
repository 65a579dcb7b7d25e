"""Records the departure and the arrival or loss of every message between replicas."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import msgspec

if TYPE_CHECKING:
    from consensus_bench.simulation.world import World


class Recorded(msgspec.Struct):
    """One message. ``end_ns`` is when it arrived or, if it was lost, when it would have arrived."""

    source: int
    to: int
    kind: str
    leave_ns: int
    end_ns: int
    lost: bool = True


class Recorder:
    """Records the traffic on all links between replicas. Create it before calling ``World.run``."""

    def __init__(self, world: World) -> None:
        self.messages: list[Recorded] = []
        self._by_event_id: dict[int, tuple[Any, Recorded]] = {}  # holding the event prevents reuse of its id
        for source, machine in enumerate(world.machines):
            for to, link in enumerate(machine.links):
                if source != to:
                    link.callback = self._listener(world, source, to, link.callback, has_faults=bool(world.injector))
        if world.injector is None:
            return
        for faulty_link in world.injector.faulty_links:
            origin = faulty_link.origin.replica
            target = faulty_link.target.replica
            if origin is not None and target is not None and origin != target:
                faulty_link.listen(self._arrival(world, origin, target))

    def _listener(
        self, world: World, source: int, to: int, deliver: Callable[[Any], None], has_faults: bool
    ) -> Callable[[Any], None]:
        arrived = self._arrival(world, source, to)

        def on_link_end(event: Any) -> None:
            if event.leave_ns <= event.sender.died_ns:
                self._record(event, source, to)
                if not has_faults:
                    arrived(event)
            deliver(event)

        return on_link_end

    def _arrival(self, world: World, source: int, to: int) -> Callable[[Any], None]:
        def arrived(event: Any) -> None:
            if event.leave_ns <= event.sender.died_ns:
                known = self._by_event_id.get(id(event))
                message = self._record(event, source, to) if known is None or not known[1].lost else known[1]
                message.end_ns = world.env.now
                message.lost = not world.machines[to].alive

        return arrived

    def _record(self, event: Any, source: int, to: int) -> Recorded:
        message = Recorded(source, to, type(event.message).__name__, event.leave_ns, event.arrive_ns)
        self.messages.append(message)
        self._by_event_id[id(event)] = (event, message)
        return message

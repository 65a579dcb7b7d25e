"""Places labels on a map so that they overlap other labels, markers and lines as little as possible."""

from typing import TYPE_CHECKING, Any, Final, TypeAlias

import msgspec
import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Points: TypeAlias = NDArray[np.float64]
    """(n, 2): x and y in pixels."""
    Costs: TypeAlias = NDArray[np.float64]

GAPS_PX: Final = (1, 5, 10, 16, 24, 34, 46, 60, 76, 94, 114, 136, 160)
"""Distances tried between a marker and its label."""
DIRECTIONS: Final = 36
"""The number of directions from a marker in which its label is tried."""
KEPT: Final = 200
"""The number of lowest-cost candidate positions kept per label."""
SWEEPS: Final = 10
"""The maximum number of passes over all labels."""
ORDERS: Final = 4
"""The maximum number of label orderings to try."""
FORBIDDEN: Final = 1e6
"""The cost of a label that leaves the frame or covers a marker or label. One pixel of distance costs 1."""
CROSSING: Final = 1e3
"""The cost of a connector (the line from a marker to its label) that crosses a marker, label or other connector."""
COVERED_LINE: Final = 3.0
"""The lines between sites are sampled as points. This is the cost of each such point that a label covers."""
_CROWD: Final = 4
"""How crowded an anchor is depends on its distances to this many nearest anchors, including itself."""
_VERTICAL_PX_PER_COST: Final = 50
"""A vertical offset of this many pixels costs 1 more, so that a label beside its marker wins a tie."""
_CORNER_PULL: Final = 1.6
"""Stretches a direction before it is clipped to a label's box, so that on a diagonal a corner faces the marker."""


class Surroundings(msgspec.Struct, frozen=True):
    """Obstacles in pixels: the frame (left, bottom, right, top), the markers and their radius, and points on lines."""

    frame: tuple[float, float, float, float]
    markers: Any
    radius: float
    lines: Any


class _Placed(msgspec.Struct, frozen=True):
    """Label positions. All arrays have shape (n, 2).

    ``low`` and ``high`` are opposite corners of a label's box. Its connector runs from ``anchor`` to ``end``.
    """

    centre: Any
    low: Any
    high: Any
    anchor: Any
    end: Any

    def take(self, which: Any) -> _Placed:
        return _Placed(self.centre[which], self.low[which], self.high[which], self.anchor[which], self.end[which])


def place_labels(anchors: Points, sizes: Points, around: Surroundings) -> Points:
    """Return the centre of each label, given its anchor and its (width, height) in ``sizes``.

    Each label in turn moves to its lowest-cost candidate position, for up to ``SWEEPS`` passes or until none moves.
    Overlaps cost the most, then crossings, then distance. Several orders are tried, and the result is deterministic.
    """
    count = len(anchors)
    options = [_candidates(anchors[i], sizes[i], around) for i in range(count)]

    best = np.zeros((count, 2))
    best_cost = np.inf
    for order in _orders(anchors):
        centres, cost = _settle(options, order)
        if cost < best_cost:
            best = centres
            best_cost = cost
        if best_cost < CROSSING:
            break
    return best


def _orders(anchors: Points) -> list[Any]:
    """Return the orders to try: most crowded label first, the reverse, and a few shuffles."""
    distances = np.hypot(anchors[:, None, 0] - anchors[None, :, 0], anchors[:, None, 1] - anchors[None, :, 1])
    nearest = np.sort(distances, axis=1)[:, :_CROWD]
    crowded_first = np.argsort(nearest.sum(axis=1), kind="stable")

    orders = [crowded_first, crowded_first[::-1]]
    rng = np.random.default_rng(0)
    while len(orders) < ORDERS:
        orders.append(rng.permutation(len(anchors)))
    return orders


def _settle(options: list[tuple[_Placed, Costs]], order: Any) -> tuple[Points, float]:
    """Move the labels in ``order`` until they converge, and return their centres and the total cost."""
    count = len(options)
    candidates_by_label = [candidates for candidates, _ in options]
    choice = np.zeros(count, dtype=int)  # the index of each label's current candidate
    for _ in range(SWEEPS):
        total = 0.0
        moved = False
        for i in order:
            candidates, base_cost = options[i]
            cost = base_cost.copy()
            if count > 1:
                others = [candidates_by_label[j].take(choice[j]) for j in range(count) if j != i]
                cost += _shared_cost(candidates, _join(others))

            chosen = int(cost.argmin())
            moved |= chosen != choice[i]
            choice[i] = chosen
            total += float(cost[chosen])
        if not moved:
            break

    centres = [candidates.centre[chosen] for candidates, chosen in zip(candidates_by_label, choice, strict=True)]
    return np.array(centres), total


def _join(placed: list[_Placed]) -> _Placed:
    return _Placed(*(np.array([getattr(one, field) for one in placed]) for field in _Placed.__struct_fields__))


def _candidates(anchor: Points, size: Points, around: Surroundings) -> tuple[_Placed, Costs]:
    """Return candidate positions around ``anchor`` and their costs, lowest first, ignoring other labels."""
    angles = np.arange(DIRECTIONS) * 2 * np.pi / DIRECTIONS
    unit = np.stack([np.cos(angles), np.sin(angles)], axis=1)
    reach = np.array(GAPS_PX, dtype=float)[:, None, None] + around.radius
    edge_to_centre = np.clip(unit * _CORNER_PULL, -1, 1) * size / 2
    centre = (anchor + unit * reach + edge_to_centre).reshape(-1, 2)
    low = centre - size / 2
    high = centre + size / 2
    places = _Placed(centre, low, high, np.broadcast_to(anchor, centre.shape), np.clip(anchor, low, high))

    cost = _own_cost(places, anchor, around)
    cheapest = np.argsort(cost, kind="stable")[:KEPT]
    return places.take(cheapest), cost[cheapest]


def _own_cost(places: _Placed, anchor: Points, around: Surroundings) -> Costs:
    """Return the cost of each position's distance from ``anchor`` and of its collisions with the surroundings."""
    low = places.low
    high = places.high
    left, bottom, right, top = around.frame
    outside = (low < [left, bottom]).any(axis=1) | (high > [right, top]).any(axis=1)
    others = around.markers[(around.markers != anchor).any(axis=1)]
    on_markers = _contains(low - around.radius, high + around.radius, around.markers).sum(axis=1)
    past_markers = _enters(places.anchor, places.end, others - around.radius, others + around.radius).sum(axis=1)
    on_lines = _contains(low, high, around.lines).sum(axis=1)
    connector_px = np.hypot(*(places.end - anchor).T)
    vertical_px = np.abs(places.centre[:, 1] - anchor[1])
    distance = connector_px + vertical_px / _VERTICAL_PX_PER_COST

    cost: Costs = FORBIDDEN * (outside + on_markers) + CROSSING * past_markers + COVERED_LINE * on_lines + distance
    return cost


def _shared_cost(candidates: _Placed, placed: _Placed) -> Costs:
    """Return the cost of each candidate's collisions with the ``placed`` labels."""
    overlap_by_axis = (candidates.low[:, None] < placed.high[None] + 1) & (
        candidates.high[:, None] > placed.low[None] - 1
    )
    overlaps = overlap_by_axis.all(axis=2).sum(axis=1)
    through = _enters(candidates.anchor, candidates.end, placed.low, placed.high).sum(axis=1)
    covering = _enters(placed.anchor, placed.end, candidates.low, candidates.high).sum(axis=0)
    crossing = _cross(candidates.anchor, candidates.end, placed.anchor, placed.end).sum(axis=1)
    cost: Costs = FORBIDDEN * overlaps + CROSSING * (through + covering + crossing)
    return cost


def _contains(low: Points, high: Points, points: Points) -> Any:
    """Return a (boxes, points) mask of the points inside each box."""
    return ((points[None] > low[:, None]) & (points[None] < high[:, None])).all(axis=2)


def _enters(start: Points, end: Points, low: Points, high: Points) -> Any:
    """Return a (segments, boxes) mask of intersections, using the slab method."""
    along = (end - start)[:, None]
    along = np.where(np.abs(along) < 1e-9, 1e-9, along)
    first = (low[None] - start[:, None]) / along
    second = (high[None] - start[:, None]) / along
    enter = np.minimum(first, second).max(axis=2)
    leave = np.maximum(first, second).min(axis=2)
    return np.maximum(enter, 0) < np.minimum(leave, 1)


def _cross(a: Points, b: Points, c: Points, d: Points) -> Any:
    """Return an (n, m) mask of the segments a-b that cross the segments c-d."""
    a = a[:, None]
    b = b[:, None]
    c = c[None]
    d = d[None]
    return (_side(a, b, c) * _side(a, b, d) < 0) & (_side(c, d, a) * _side(c, d, b) < 0)


def _side(p: Points, q: Points, r: Points) -> Points:
    """Return the cross product, which is positive if r lies to the left of the line from p to q."""
    direction = q - p
    other = r - p
    area: Points = direction[..., 0] * other[..., 1] - direction[..., 1] * other[..., 0]
    return area

"""Parses and resolves fault targets.

A selector is a list of sites (a region means all its zones), ``leader``, ``followers``, ``all``, or a random choice:
``follower``, ``any K``, ``minority`` or ``majority``. A learner is not a follower, and is in no minority or majority.

A link target joins sides with ``|`` (both directions) or ``>`` (one direction). A side is a selector, ``*`` (all other
sites), ``replicas`` (at other sites) or ``clients`` (at all sites). Selecting two sites also selects the links between
the clients at one and the replica at the other. Unnamed sites are unaffected, so ``a|c`` leaves a-b and b-c intact. A
bare selector means ``selector|*``.
"""

import re
from collections.abc import Collection, Sequence
from random import Random
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.topology.matrix import split_zone

ROLES: Final = ("leader", "follower", "followers", "minority", "majority", "all")
REST = "*"
REPLICAS = "replicas"
CLIENTS = "clients"
_ANY: Final = re.compile(r"any[ -]?(\d+)")
_SYNTAX: Final = str.maketrans({",": ""} | dict.fromkeys("|>@*", " "))


class Selector(NamedTuple):
    """A parsed selection of replicas or sites.

    ``role`` is one of ``ROLES``, "any" (``many`` random replicas) or "sites" (those in ``sites``). In a link target, it
    can also be ``REST``, ``REPLICAS`` or ``CLIENTS``.
    """

    role: str
    sites: tuple[str, ...] = ()
    many: int = 0


class Links(NamedTuple):
    """The links between any two ``sides`` or, if ``one_way``, from the first side to the second."""

    sides: tuple[Selector, ...]
    one_way: bool = False


def parse_selector(text: str) -> Selector:
    """Parse a replica selector. Raises ``ConfigError`` for an empty name."""
    text = text.strip()
    if text in ROLES:
        return Selector(text)
    if match := _ANY.fullmatch(text):
        return Selector("any", many=int(match[1]))
    sites = tuple(site.strip() for site in text.split(","))
    if not all(sites):
        raise ConfigError(f"target '{text}' names no site or replica: give a site, leader, follower or 'any K'")
    return Selector("sites", sites)


def parse_links(text: str) -> Links:
    """Parse a link target. Raises ``ConfigError`` if it is malformed."""
    one_way = ">" in text
    parts = [part.strip() for part in re.split(r"[|>]", text)]
    if one_way and ("|" in text or len(parts) != 2):
        raise ConfigError(f"target '{text}': a one-way target needs exactly two sides, as in leader>*")
    sides = tuple(Selector(part) if part in (REST, REPLICAS, CLIENTS) else parse_selector(part) for part in parts)
    if len(sides) == 1:
        sides = (*sides, Selector(REST))
    chosen = [side for side in sides if side.role not in (REST, REPLICAS, CLIENTS)]
    if len(sides) - len(chosen) > 1 or not chosen or (len(sides) > len(chosen) and len(sides) > 2):
        raise ConfigError(
            f"target '{text}': give selectors on all sides, or pair one selector with '*', 'replicas' or 'clients'"
        )
    return Links(sides, one_way)


def target_name(site: str) -> str:
    """Spell ``site`` without the characters that have a meaning in a target or in a fault's line."""
    return site.translate(_SYNTAX).strip() or site


def sites_at(name: str, sites: Sequence[str]) -> list[str]:
    """Return the site called ``name``, or else all zones of that region. ``name`` may be a ``target_name``."""
    if name in sites:
        return [name]
    return [site for site in sites if name in map(target_name, _with_enclosing(site))]


def _with_enclosing(site: str) -> tuple[str, str, str]:
    """A replica that shares a measured zone, such as "us-east-1a-b", is in that zone and in its region."""
    outer, _ = split_zone(site)
    return site, outer, split_zone(outer)[0]


def check_selector(selector: Selector, sites: Sequence[str], client_sites: Sequence[str] = ()) -> None:
    """Raise ``ConfigError`` for an unknown or repeated site, or for ``any K`` with K out of range."""
    known = (*sites, *(site for site in client_sites if site not in sites))
    for position, site in enumerate(selector.sites):
        if not sites_at(site, known):
            if site in ROLES or _ANY.fullmatch(site):
                raise ConfigError(f"target: '{site}' cannot be part of a list; list only sites, or use it alone")
            what = "site" if client_sites else "replica site"
            raise ConfigError(f"target: there is no {what} '{site}'{did_you_mean(site, (*known, *ROLES))}")
        if site in selector.sites[:position]:
            raise ConfigError(f"target: site '{site}' is named twice")
    if selector.role == "any" and not 1 <= selector.many <= len(sites):
        raise ConfigError(f"target 'any {selector.many}': must select from 1 to {len(sites)} replicas")


def size_of(selector: Selector, replicas: int) -> int:
    """Return the number of replicas selected. For a list of sites, each name counts as one, even a whole region."""
    sizes = {"leader": 1, "follower": 1, "followers": replicas - 1, "all": replicas}
    sizes |= {"minority": (replicas - 1) // 2, "majority": replicas // 2 + 1}
    return len(selector.sites) if selector.role == "sites" else sizes.get(selector.role, selector.many)


def needs_leader(selector: Selector) -> bool:
    """Return whether the selection depends on the current leader."""
    return selector.role in ("leader", "follower", "followers")


def choose(
    selector: Selector, sites: Sequence[str], leader: int | None, draw: Random, learners: Collection[int] = ()
) -> list[int]:
    """Resolve a selector to replica numbers, ignoring sites without a replica."""
    replicas = [replica for replica in range(len(sites)) if replica not in learners or selector.role in ("all", "any")]
    if selector.role == "sites":
        return [sites.index(site) for name in selector.sites for site in sites_at(name, sites)]
    if needs_leader(selector):
        assert leader is not None
        others = [replica for replica in replicas if replica != leader]
        if selector.role == "leader":
            return [leader]
        return [draw.choice(others)] if others and selector.role == "follower" else others
    if selector.role == "all":
        return replicas
    return sorted(draw.sample(replicas, size_of(selector, len(replicas))))

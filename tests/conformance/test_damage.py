"""A corrupt or lost disk on one replica never causes the loss of a committed command."""

import pytest
from checking_helpers import diagonal
from damage import DAMAGES, HEALTHY, damaged, resumes_service
from fault_worlds import PROTOCOLS

from consensus_bench.contract import PropertyViolated
from consensus_bench.contract.registry import find_protocol


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_schedule_is_safe_without_disk_damage(protocol: str) -> None:
    assert resumes_service(damaged(protocol, HEALTHY))


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_schedule_exposes_lost_writes(protocol: str) -> None:
    """No protocol can detect an fsync that falsely reports success, so the schedule must produce a violation."""
    with pytest.raises(PropertyViolated):
        damaged(protocol, ["lying-fsync:p1@0.5+4", *HEALTHY])


@pytest.mark.parametrize(
    ("protocol", "damage"), diagonal([name for name in PROTOCOLS if find_protocol(name).repairs_disks], list(DAMAGES))
)
def test_damage_is_repaired_without_data_loss(protocol: str, damage: str) -> None:
    assert resumes_service(damaged(protocol, DAMAGES[damage]))

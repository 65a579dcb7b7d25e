"""The printed settings of a system's clients are those of its trials and its saved scenario."""

import pytest
from four_sites import ranked_plan

from consensus_bench.planner.report.text import plan_as_data
from tools.etcd_keepalive import predicted_s


@pytest.mark.parametrize(
    ("settings", "printed", "timeout_ms", "drop_after_ms"),
    [
        ({"system": "etcd"}, "DialKeepAliveTime: 10 * time.Second", 3000, 13_000),
        ({"system": "etcd", "client_timeout": 30_000}, "DialKeepAliveTimeout: 3 * time.Second", 13_000, 13_000),
        ({"system": "consul"}, 'rpc_client_timeout = "10s"', 10_000, 10_000),
        ({"system": "consul", "client_timeout": 2500}, 'rpc_client_timeout = "2.5s"', 2500, 2500),
    ],
)
def test_the_scenario_has_the_printed_client(settings, printed, timeout_ms, drop_after_ms):
    plan = ranked_plan(**settings)
    keys = plan.scenario_keys(plan.advised)
    assert (keys["client_timeout_ms"], keys["drop_after_ms"]) == (timeout_ms, drop_after_ms)
    [own] = [each for each in plan_as_data(plan)["settings"] if each["system"].lower() == plan.system]
    assert printed in " ".join(own["client"]["lines"])


@pytest.mark.parametrize(("timeout_ms", "warnings"), [(7000, 1), (7001, 0)])
def test_a_timeout_within_consuls_hold_gets_a_warning(timeout_ms, warnings):
    assert (
        sum("7 s" in each for each in ranked_plan(system="consul", client_timeout=timeout_ms).own_settings.warnings)
        == warnings
    )


@pytest.mark.parametrize("settings", [{"system": "vault"}, {"system": "consul", "route": "nearest"}])
def test_other_clients_get_no_such_settings(settings):
    plan = ranked_plan(**settings)
    keys = plan.scenario_keys(plan.advised)
    assert (plan.own_settings.client, keys["client_timeout_ms"], keys.get("drop_after_ms")) == (None, 3000, None)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("keepalive", "measured_s"), [(None, 20), ((30, 10), 13), ((10, 3), 4.3), ((1, 1), 3.7)])
def test_the_downtime_of_etcds_real_client_is_predicted(keepalive, measured_s):
    assert predicted_s(keepalive) == pytest.approx(measured_s, rel=0.2)

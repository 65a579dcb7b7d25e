"""Parsing of ping, fping and mtr output from several operating systems, with repeated runs and packet loss."""

from __future__ import annotations

from pathlib import Path

import pytest

from consensus_bench.topology import load_topology

UNIX = (
    "--- {host} ping statistics ---\n8 packets transmitted, 2 received, {loss}% packet loss, time 7ms\n"
    "rtt min/avg/max/mdev = 10/{ms}/40/0 ms\n"
)
OUTPUTS = {
    "Linux": UNIX,
    "BSD ping6": UNIX.replace("ping", "ping6").replace("rtt", "round-trip").replace("mdev", "std-dev"),
    "Windows": "Pinging {host} with 32 bytes of data:\nRequest timed out.\n\nPing statistics for {host}:\n"
    "    Packets: Sent = 8, Received = 2, Lost = 6 ({loss}% loss),\nApproximate round trip times in milli-seconds:\n"
    "    Minimum = 10ms, Maximum = 40ms, Average = {ms}ms\n",
    "fping": "{host} : xmt/rcv/%loss = 8/2/{loss}%, min/avg/max = 10/{ms}/40\n",
    "mtr": "HOST: here\n  1.|-- gateway 0.0% 8 1 1 1 1 0\n  2.|-- {host} {loss}.0% 8 11 {ms} 10 40 0\n",
    "mtr -z -b": "HOST: here  Loss% Snt Last Avg Best Wrst StDev\n  1. AS???    gateway 0.0% 8 1 1 1 1 0\n"
    "        192.0.2.9\n  2. AS64496  {host} (2001:d {loss}.0% 8 11 {ms} 10 40 0\n",
    "mtr --order": "HOST: here  Snt Loss% Wrst Best Avg StDev\n  1.|-- gateway 8 0.0% 1 1 1 0\n"
    "    |  `|-- 192.0.2.9\n  2.|-- {host} 8 {loss}.0% 40 10 {ms} 0\n",
    "mtr --json": '{{"report": {{\n"mtr": {{"dst": "{host}"}}, "hubs": [{{"host": "gateway", "Avg": 1}}, '
    '{{"host": "x", "Loss%": {loss}.0, "Snt": 8, "Avg": {ms}, "Best": 10, "Wrst": 40, "StDev": 0}}]}}}}\n',
    "mtr --csv": "Mtr_Version,Start_Time,Status,Host,Hop,Ip,Loss%,Snt, ,Last,Avg,Best,Wrst,StDev,\n"
    "MTR.0.95,5,OK,{host},1,gateway,0.00,8,0,1,1,1,1,0\nMTR.0.95,5,OK,{host},2,{host},{loss}.00,8,0,11,{ms},10,40,0\n",
}


@pytest.mark.parametrize("host", ["198.51.100.4", "2001:db8::4"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("program", OUTPUTS)
def test_runs_are_pooled_by_their_replies(tmp_path: Path, program: str, newline: str, host: str) -> None:
    runs = [OUTPUTS[program].format(host=host, ms=ms, loss=loss) for ms, loss in ((20, 0), (0, 100), (30, 75))]
    (tmp_path / "elm.txt").write_text("".join(runs), newline=newline)
    topology = load_topology(str(tmp_path))
    assert topology.spread("elm", host).items() <= {"min": 10, "mean": 22, "max": 40, "mdev": 4}.items()
    [warning] = topology.warnings
    assert warning.startswith("58 %")


def test_unreachable_host_does_not_get_the_rtts_of_the_next_host(tmp_path: Path) -> None:
    dead = OUTPUTS["Windows"].partition("Approximate")[0].format(host="198.51.100.9", loss=100)
    (tmp_path / "elm.txt").write_text(dead + OUTPUTS["Windows"].format(host="198.51.100.4", loss=0, ms=20))
    assert load_topology(str(tmp_path)).sites == ("elm", "198.51.100.4")

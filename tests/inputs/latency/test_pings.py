"""Parsing of ping, fping and mtr output from several operating systems, with repeated runs and packet loss."""

from pathlib import Path

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology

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


WINDOWS = {
    "German": "Ping wird ausgeführt für fir [{0}] mit 32 Bytes Daten:\nAntwort von {0}: Bytes=32 Zeit=20ms TTL=55\n\n"
    "Ping-Statistik für {0}:\n    Pakete: Gesendet = 4, Empfangen = 3, Verloren = 1\n    (25% Verlust),\n"
    "Ca. Zeitangaben in Millisek.:\n    Minimum = 10ms, Maximum = 40ms, Mittelwert = 20ms\n",
    "French": "Envoi d’une requête 'ping' sur fir [{0}] avec 32 octets de données\xa0:\n\nStatistiques Ping pour {0}:\n"
    "    Paquets\xa0: envoyés = 4, reçus = 3, perdus = 1 (perte 25%),\nDurée approximative des boucles :\n"
    "    Minimum = 10ms, Maximum = 40ms, Moyenne = 20ms\n",
    "Italian": "Esecuzione di Ping fir [{0}] con 32 byte di dati:\n\nStatistiche Ping per {0}:\n"
    "    Pacchetti: Trasmessi = 4, Ricevuti = 3, \n    Persi = 1 (25% persi),\nTempo approssimativo:\n"
    "    Minimo = 10ms, Massimo =  40ms, Medio =  20ms\n",
    "Turkish": "fir [{0}] 32 bayt veri ile yoklanıyor:\n\n{0} için Ping istatistiği:\n"
    "    Paket: Giden = 4, Gelen = 3, Kaybolan = 1 (%25 kayıp),\nMili saniye türünden yaklaşık tur süreleri:\n"
    "    En Az = 10ms, En Çok = 40ms, Ortalama = 20ms\n",
    "Russian": "Обмен пакетами с fir [{0}] с 32 байтами данных:\n\nСтатистика Ping для {0}:\n"
    "    Пакетов: отправлено = 4, получено = 3, потеряно = 1\n    (25% потерь)\nПриблизительное время в мс:\n"
    "    Минимальное = 10мсек, Максимальное = 40 мсек, Среднее = 20 мсек\n",
    "Chinese": "正在 Ping fir [{0}] 具有 32 字节的数据:\n\n{0} 的 Ping 统计信息:\n"
    "    数据包: 已发送 = 4，已接收 = 3，丢失 = 1 (25% 丢失)，\n往返行程的估计时间(以毫秒为单位):\n"
    "    最短 = 10ms，最长 = 40ms，平均 = 20ms\n",
    "Japanese": "fir [{0}]に ping を送信しています 32 バイトのデータ:\n\n{0} の ping 統計:\n"
    "    パケット数: 送信 = 4、受信 = 3、損失 = 1 (25% の損失)、\nラウンド トリップの概算時間 (ミリ秒):\n"
    "    最小 = 10ms、最大 = 40ms、平均 = 20ms\n",
    "Korean": "Ping fir [{0}] 32바이트 데이터 사용:\n\n{0}에 대한 Ping 통계:\n"
    "    패킷: 보냄 = 4, 받음 = 3, 손실 = 1 (25% 손실),\n왕복 시간(밀리초):\n"
    "    최소 = 10ms, 최대 = 40ms, 평균 = 20ms\n",
}


@pytest.mark.parametrize(("address", "encoding"), [("192.0.2.2", "utf-8"), ("2001:db8::2", "utf-16")])
@pytest.mark.parametrize("language", WINDOWS)
def test_windows_ping_in_any_language(tmp_path: Path, language: str, address: str, encoding: str) -> None:
    (tmp_path / "elm.TXT").write_text(WINDOWS[language].format(address), encoding, newline="\r\n")
    topology = load_topology(str(tmp_path))
    assert topology.spread("elm", "fir") == {"min": 10, "mean": 20, "max": 40}
    assert topology.warnings[0].startswith("25 %")


def test_windows_ping_in_a_code_page_is_refused_for_its_encoding(tmp_path: Path) -> None:
    (tmp_path / "elm.txt").write_text(WINDOWS["German"].format("192.0.2.2"), "cp850")
    with pytest.raises(ConfigError, match=r"elm\.txt:1: .*UTF-8"):
        load_topology(str(tmp_path))


def test_a_damaged_json_report_is_named(tmp_path: Path) -> None:
    report = OUTPUTS["mtr --json"].format(host="fir", ms=20, loss=0)
    (tmp_path / "elm.json").write_text(f"{report}{report[:-30]}\n{report}")
    with pytest.raises(ConfigError, match=r"elm\.json: .*line 3"):
        load_topology(str(tmp_path))

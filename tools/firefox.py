"""Drives Firefox through its Marionette protocol, on loopback. The browser contacts no other host."""

import json
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedRWPair
from pathlib import Path
from typing import Any

FIREFOX = shutil.which("firefox-esr") or shutil.which("firefox")
_WAIT_S = 300
_ELEMENT_WAIT_MS = 60_000
_PREFERENCES = {
    "marionette.port": 0,  # a free one, which Firefox writes into the profile
    "network.dns.disabled": True,
    "network.proxy.type": 0,
    "network.trr.mode": 5,
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    "app.normandy.enabled": False,
    "app.update.auto": False,
    "app.update.disabledForTesting": True,
    "browser.newtabpage.enabled": False,
    "browser.region.network.url": "",
    "browser.safebrowsing.downloads.enabled": False,
    "browser.safebrowsing.malware.enabled": False,
    "browser.safebrowsing.phishing.enabled": False,
    "browser.safebrowsing.update.enabled": False,
    "browser.search.update": False,
    "browser.startup.page": 0,
    "browser.topsites.contile.enabled": False,
    "datareporting.healthreport.uploadEnabled": False,
    "datareporting.policy.dataSubmissionEnabled": False,
    "datareporting.usage.uploadEnabled": False,
    "dom.push.connection.enabled": False,
    "extensions.getAddons.cache.enabled": False,
    "extensions.systemAddon.update.enabled": False,
    "extensions.update.enabled": False,
    "media.gmp-manager.updateEnabled": False,
    "services.settings.server": "data:,#remote-settings-dummy/v1",
    "toolkit.telemetry.enabled": False,
    "toolkit.telemetry.unified": False,
}
# With the first, Firefox aborts rather than connect to another host. It also lets a profile name the settings' server.
_ENVIRONMENT = {"MOZ_DISABLE_NONLOCAL_CONNECTIONS": "1", "MOZ_CRASHREPORTER_DISABLE": "1"}


class Window:
    """A page in Firefox. A search for an element waits until the page has it."""

    def __init__(self, stream: BufferedRWPair) -> None:
        self._stream = stream
        self._receive()  # the greeting
        self._call("NewSession", timeouts={"implicit": _ELEMENT_WAIT_MS})

    def _receive(self) -> Any:
        length = b""
        while (byte := self._stream.read(1)) != b":":
            assert byte, "Firefox has exited"
            length += byte
        return json.loads(self._stream.read(int(length)))

    def _call(self, command: str, **parameters: Any) -> Any:
        request = json.dumps([0, 1, f"WebDriver:{command}", parameters]).encode()
        self._stream.write(b"%d:%s" % (len(request), request))
        self._stream.flush()
        _, _, error, result = self._receive()
        assert error is None, error
        return result

    def load(self, address: str) -> None:
        self._call("Navigate", url=address)

    def value(self, expression: str) -> Any:
        return self._call("ExecuteScript", script=f"return {expression}", args=[])["value"]

    def _element(self, selector: str) -> str:
        [name] = self._call("FindElement", using="css selector", value=selector)["value"].values()
        return name

    def click(self, selector: str) -> None:
        self._call("ElementClick", id=self._element(selector))

    def text(self, selector: str) -> str:
        """Return the element's text as a reader sees it, or nothing if it is hidden."""
        return self._call("GetElementText", id=self._element(selector))["value"]


def _port(profile: Path, process: subprocess.Popen) -> int:
    file = profile / "MarionetteActivePort"
    deadline = time.monotonic() + _WAIT_S
    while not (file.exists() and file.read_text()):
        assert process.poll() is None and time.monotonic() < deadline, "Firefox did not start"
        time.sleep(0.05)
    return int(file.read_text())


@contextmanager
def opened_window(profile: Path) -> Iterator[Window]:
    """Start Firefox with the empty folder ``profile``, which is also its home."""
    lines = (f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in _PREFERENCES.items())
    (profile / "user.js").write_text("".join(lines), encoding="utf-8")
    command = [str(FIREFOX), "--headless", "--marionette", "--no-remote", "--profile", str(profile)]
    environment = os.environ | _ENVIRONMENT | {"HOME": str(profile)}
    with subprocess.Popen(command, env=environment) as process:
        try:
            with (
                socket.create_connection(("127.0.0.1", _port(profile, process)), _WAIT_S) as connection,
                connection.makefile("rwb") as stream,
            ):
                yield Window(stream)
        finally:
            process.terminate()

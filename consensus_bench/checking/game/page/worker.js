// Takes the server's place in the static folder. static.py supplies WHEELS.
/* global WHEELS */

async function start() {
  const { loadPyodide } = await import("./pyodide.mjs");
  const [pyodide, sources] = await Promise.all([loadPyodide(), fetch("sources.zip")]);
  await pyodide.loadPackage(WHEELS.map((name) => new URL(name, location.href).href));
  pyodide.unpackArchive(await sources.arrayBuffer(), "zip");
  return pyodide.runPython(`
import msgspec
from consensus_bench.checking.game.answers import Question, answer
from consensus_bench.checking.game.stages import shipped_stages
lambda body: answer(shipped_stages(), msgspec.json.decode(body, type=Question)).decode()`);
}

const ready = start();
onmessage = ({ data }) =>
  ready.then((answer) => postMessage({ reply: answer(data) })).catch((error) => postMessage({ error: error.message }));

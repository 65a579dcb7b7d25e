// Reads a scene (see scene.py) into the states and positions that diagram.js and cards.js draw.
/* exported isDecided, readScene, stepsUntil */

const EMPTY = { role: "", ballot: "", log: new Map(), disk: new Map(), unsynced: [] };
const byNumber = new Intl.Collator("en", { numeric: true }).compare;
const cellOf = ([at, text, status, note, tone]) => ({ at, text, status, note, tone });
const arrowOf = ([source, to, t0, t1, kind, fields, tone, hot, lost]) =>
  ({ source, to, t0, t1, kind, fields, tone, hot, lost });
const spelled = (status) => status.replace("preaccepted", "pre-accepted");
const isDecided = (cell) => cell.status === "committed" || cell.status === "executed";

function applied(states, changes = []) {
  const after = [...states];
  for (const { lane, role = "", ballot = "", log = [], gone = [], disk = [], unsynced = [] } of changes) {
    const state = { role, ballot, log: new Map(after[lane].log), disk: new Map(after[lane].disk), unsynced };
    for (const at of gone) state.log.delete(at);
    for (const cell of log.map(cellOf)) state.log.set(cell.at, cell);
    for (const [key, record] of disk) {
      state.disk.delete(key); // the latest writes come last
      if (record !== null) state.disk.set(key, record);
    }
    after[lane] = state;
  }
  return after;
}

// Add the defaults to a panel, and `history`: the states of all lanes after each number of steps.
function readPanel(data, timed) {
  const panel = { initial: [], path: [], story: [], partitions: [], roles: {}, tone: 1, ...data };
  panel.steps = (data.steps ?? []).map((step) => ({ mark: "", tag: "", changes: [], ...step }));
  panel.arrows = (data.arrows ?? []).map(arrowOf).sort((a, b) => a.hot - b.hot);
  for (const arrow of panel.arrows) arrow.bow = timed ? 0 : bowOf(panel, arrow);
  panel.flying = (data.flying ?? []).map((each, index) =>
    ({ ...arrowOf(each), t1: panel.steps.length + 1, bow: 0, index }));
  panel.history = [applied(panel.lanes.map(() => EMPTY), panel.initial)];
  for (const step of panel.steps) panel.history.push(applied(panel.history.at(-1), step.changes));
  const changes = [...panel.initial, ...panel.steps.flatMap((step) => step.changes)];
  panel.cells = changes.flatMap((change) => change.log ?? []).map(cellOf);
  panel.widths = new Map();
  for (const { at, text, note, status } of panel.cells) {
    const width = 22 + 6 * at.length + Math.max(8 * text.length, 5.6 * (note || spelled(status)).length);
    panel.widths.set(at, Math.max(panel.widths.get(at) ?? 0, width));
  }
  panel.positions = [...panel.widths.keys()].sort(byNumber);
  panel.bands = panel.lanes.flatMap((_, lane) => bandsOf(panel, lane));
  return panel;
}

// Return the periods in which a replica is the leader or down.
function bandsOf(panel, lane) {
  const bands = [];
  panel.history.forEach((states, i) => {
    const [role, open, t] = [states[lane].role, bands.at(-1), i ? panel.steps[i - 1].t : -Infinity];
    if (role === open?.role) return;
    if (open) open.t1 = t;
    bands.push({ lane, role, t0: t, t1: Infinity });
  });
  return bands.filter(({ role }) => role === "leader" || role === "down");
}

const laneAt = (arrow, part, bow = arrow.bow) =>
  arrow.source + (arrow.to - arrow.source) * part * (1 + bow * (1 - part));

// On a grid of steps, a straight arrow can pass through another step and look relayed. Such an arrow is bent.
function bowOf(panel, arrow) {
  if (arrow.t1 === null) return 0;
  const isBetween = (step) => (step.lane - arrow.source) * (step.lane - arrow.to) < 0;
  const passed = panel.steps.slice(arrow.t0, arrow.t1 - 1).filter(isBetween);
  const misses = (bow, step) =>
    Math.abs(laneAt(arrow, (step.t - arrow.t0) / (arrow.t1 - arrow.t0), bow) - step.lane) > 0.2;
  return [0, 0.55, -0.55].find((bow) => passed.every((step) => misses(bow, step))) ?? 0;
}

function readScene(data) {
  const timed = data.unit === "ms";
  const panels = data.panels.map((panel) => readPanel(panel, timed));
  const times = panels.flatMap((panel) => panel.steps.map((step) => step.t));
  const stops = [...new Set(timed && !data.compact && times.length ? times : [0, ...times])].sort((a, b) => a - b);
  const end = stops.at(-1) + (panels.some((panel) => panel.flying.length) ? 0.5 : 0); // leaves room for their arrows
  return { key: "", ...data, timed, panels, stops, first: stops[0], last: stops.at(-1), end };
}

const stepsUntil = (panel, t) => panel.steps.findLastIndex((step) => step.t <= t) + 1;

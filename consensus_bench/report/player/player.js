// Defines <trace-player>, which plays the scenes in its data-scenes attribute (see scene.py).
// The whole display is a function of one number: the position on the axis. page.py supplies STYLE.
/* global STYLE */

const NARROW = 720; // pixels
const PAPER = 640; // the pixels that fit across a printed page
const TOP = 24; // the height of the axis above the lanes
const SHORTENED = 146; // the width of a long idle period
const MARK = 14; // the width of a mark above the slider
const STAR = "M0-8 2.2-2.8 7.8-2.4 3.5 1.3 4.8 6.8 0 3.8-4.8 6.8-3.5 1.3-7.8-2.4-2.2-2.8Z";
const SHAPES = {
  "": "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0",
  request: "M-6-6H6L0 5Z",
  answer: "M-6 5H6L0-6Z",
  elected: "M0-7 7 0 0 7-7 0Z",
  timer: "M-5 0a5 5 0 1 0 10 0a5 5 0 1 0-10 0M0-3V0H2.5",
  crash: "M-5-5 5 5M-5 5 5-5",
  commit: STAR,
  conflict: STAR,
};

// --- markup ---

class Markup {
  constructor(source) {
    this.source = source;
  }
}

function sourceOf(value) {
  if (value instanceof Markup) return value.source;
  if (Array.isArray(value)) return value.map(sourceOf).join("");
  if (value === false || value === null || value === undefined) return "";
  return String(value).replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}

// Every value in an html`...` template is escaped, unless it comes from such a template itself.
const html = (parts, ...values) => new Markup(parts.map((part, i) => part + sourceOf(values[i])).join(""));

function fill(node, markup) {
  node.innerHTML = sourceOf(markup);
}

const clamp = (value, low, high) => Math.max(low, Math.min(high, value));
const byNumber = new Intl.Collator("en", { numeric: true }).compare;
const number = (value, digits = 0) =>
  value.toLocaleString("en", { minimumFractionDigits: digits, maximumFractionDigits: digits });
const line = (x0, y0, x1, y1, style) => html`<line class="${style}" x1="${x0}" y1="${y0}" x2="${x1}" y2="${y1}"/>`;
const box = (x0, y0, x1, y1, style, radius = 0) =>
  html`<rect class="${style}" x="${x0}" y="${y0}" width="${Math.max(0, x1 - x0)}" height="${y1 - y0}" rx="${radius}"/>`;
const text = (content, x, y, style) => html`<text class="${style}" x="${x}" y="${y + 4}">${content}</text>`;
const mark = (kind, x = 0, y = 0) =>
  html`<path class="mark ${kind}" transform="translate(${x} ${y})" d="${SHAPES[kind]}"/>`;
const cross = (x, y) => html`<path d="M${x - 3} ${y - 3}l6 6m0-6l-6 6"/>`;

// Return the height of the tallest of `fragments` inside `node`. Reserving it keeps the page still between steps.
function tallest(node, fragments) {
  fill(node, fragments.map((fragment) => html`<div style="display:flow-root">${fragment}</div>`));
  return Math.max(0, ...[...node.children].map((child) => child.offsetHeight));
}

// --- reading a scene ---

const EMPTY = { role: "", ballot: "", log: new Map(), disk: new Map(), unsynced: [] };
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
  const panel = { initial: [], path: [], story: [], tone: 1, ...data };
  panel.steps = (data.steps ?? []).map((step) => ({ mark: "", tag: "", changes: [], ...step }));
  panel.arrows = (data.arrows ?? []).map(arrowOf).sort((a, b) => a.hot - b.hot);
  for (const arrow of panel.arrows) arrow.bow = timed ? 0 : bowOf(panel, arrow);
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
  return { key: "", ...data, timed, panels, stops, first: stops[0], last: stops.at(-1) };
}

const stepsUntil = (panel, t) => panel.steps.findLastIndex((step) => step.t <= t) + 1;

// --- axes: `x` maps a position to pixels, and `total` is the width, which may exceed the visible part ---

function stepAxis({ stops, last }, width, narrow) {
  const column = clamp((width - 70) / Math.max(last, 1), narrow ? 50 : 62, 110);
  return { x: (t) => 14 + t * column, ticks: stops.slice(1), idle: [], total: 70 + last * column };
}

function timeAxis({ stops, first, last, compact }, width, narrow) {
  const gaps = stops.slice(1).map((t, i) => [stops[i], t]);
  const idle = compact || stops.length < 8 ? [] : gaps.filter(([a, b]) => b - a > (last - first) / 4);
  const busy = last - first - idle.reduce((sum, [a, b]) => sum + b - a, 0);
  const total = compact ? width : Math.max(width, 640, 9 * stops.length);
  const margin = narrow && compact ? 8 : 26;
  const scale = (total - margin - 26 - SHORTENED * idle.length) / (busy || 1);
  const x = (t) =>
    idle.reduce((px, [a, b]) => px + (clamp(t, a, b) - a) * (SHORTENED / (b - a) - scale), margin + (t - first) * scale);
  const unit = 10 ** Math.floor(Math.log10(52 / scale));
  const gap = [1, 2, 5, 10].map((factor) => factor * unit).find((each) => each * scale >= 52);
  const ticks = [];
  for (const [from, to] of [first, ...idle.flat(), last].flatMap((t, i, all) => (i % 2 ? [[all[i - 1], t]] : []))) {
    for (let n = Math.ceil(from / gap); n * gap <= to; n++) ticks.push(n * gap + 0);
  }
  return { x, ticks, idle, total, digits: Math.max(0, -Math.floor(Math.log10(gap))) };
}

// --- the space-time diagram ---

class Diagram {
  constructor(scene, panel, layout) {
    Object.assign(this, layout, { scene, panel, bottom: TOP + panel.lanes.length * layout.pitch, digits: layout.digits ?? 0 });
    this.places = new Map();
    this.isCrowded = scene.timed && !panel.path.length && panel.arrows.length > 60; // only the arriving one stands out
    if (!scene.compact) this.placeLabels();
  }

  y(lane) {
    return TOP + (lane + 0.5) * this.pitch;
  }

  // Return the offset of the visible part while the playhead is at `t`.
  scroll(t) {
    return clamp(this.x(t) - this.width * 0.68, 0, Math.max(0, this.total - this.width));
  }

  tone(arrow) {
    return `t${arrow.hot ? this.panel.tone : arrow.tone}`;
  }

  // Place the tags, then the message labels that fit. This is done once per size, so that labels never jump.
  placeLabels() {
    const { panel, x, pitch, places } = this;
    const taken = [];
    const claim = (owner, label, cx, cy) => {
      const half = label.length * 3.4 + 3;
      const overlaps = (other) => Math.abs(other.cx - cx) < other.half + half && Math.abs(other.cy - cy) < 12;
      if (places.has(owner) || taken.some(overlaps)) return;
      taken.push({ cx, cy, half });
      places.set(owner, [cx, cy]);
    };
    const tagged = panel.steps.filter((step) => step.tag);
    for (const step of tagged.sort((a, b) => (b.mark === "conflict") - (a.mark === "conflict"))) {
      const cx = clamp(x(step.t), step.tag.length * 3.6, this.total - step.tag.length * 3.6);
      const side = step.lane === panel.lanes.length - 1 && pitch > 50 ? 21 : -18; // away from the messages
      for (const offset of [side, -side]) claim(step, step.tag, cx, this.y(step.lane) + offset);
    }
    const isLabelled = (arrow) => arrow.t1 !== null && (arrow.hot || !(panel.path.length || this.isCrowded));
    for (const arrow of panel.arrows.filter(isLabelled)) {
      for (const part of [0.5, 0.72, 0.28, 0.62, 0.38, 0.82, 0.18]) {
        const [lane, cx] = [laneAt(arrow, part), x(arrow.t0) + (x(arrow.t1) - x(arrow.t0)) * part];
        if (Math.abs(lane - Math.round(lane)) * pitch > 12) claim(arrow, arrow.kind, cx, this.y(lane));
      }
    }
  }

  // Draw the playhead at `t`, which trails the selected position `now` during an animation.
  draw(t, now) {
    const { scene, panel, x, gutter, width, bottom } = this;
    const left = (this.left = this.scroll(t));
    const visible = (t0, t1) => x(t1 ?? t0) > left - 80 && x(t0) < left + width + 80;
    const arrows = panel.arrows.filter((arrow) => visible(arrow.t0, arrow.t1));
    const arriving = !panel.path.length && t === now && arrows.find((arrow) => arrow.t1 === now);
    const labelled = arrows.filter((arrow) => arrow !== arriving && t >= arrow.t0);
    const current = panel.steps[stepsUntil(panel, now) - 1];
    return html`${panel.lanes.map((name, lane) => this.drawName(name, lane))}
      ${panel.path.length > 0 && text(this.narrow ? "path, ms" : "critical path", 0, bottom + 13, "left")}
      <svg x="${gutter}" width="${width}"><g transform="translate(${-left})">
        ${this.drawBackground(t, this.ticks.filter((tick) => visible(tick)))}
        ${this.drawPlayhead(t)}
        ${current?.t === t && html`<circle class="ring" cx="${x(t)}" cy="${this.y(current.lane)}" r="12"/>`}
        ${panel.path.map((leg) => this.drawLeg(leg, t))}
        ${arrows.map((arrow) => this.drawArrow(arrow, t, arrow === arriving))}
        ${scene.compact && this.drawFinish(t)}
        ${labelled.map((arrow) => this.drawLabel(arrow, arrow.kind, `label ${this.tone(arrow)}`))}
        ${panel.steps.filter((step) => visible(step.t)).map((step) => this.drawStep(step, t))}
        ${arriving && this.drawPill(arriving)}
      </g></svg>`;
  }

  // A name that is too long loses a leading compass point if the lanes stay distinct, then its role, and then its middle.
  drawName(name, lane) {
    const room = Math.floor((this.gutter - 4) / 7.6);
    const parts = (each) => each.match(/^(.*?)(?: \((witness|learner)\))?$/s).slice(1);
    const core = (each) => parts(each)[0].replace(/^(North|South|East|West)(ern)? /, "");
    const [site, role] = parts(name);
    const isUnique = this.panel.lanes.filter((each) => core(each) === core(name)).length === 1;
    const word = name.length > room && isUnique ? core(name) : site;
    const forms = role ? [`${word} (${role})`, word] : [word];
    const short = forms.find((each) => each.length <= room) ?? `${word.slice(0, room - 4)}…${word.slice(-3)}`;
    return html`<g><title>${name}</title>${text(short, 0, this.y(lane), "name left")}</g>`;
  }

  fits(label, cx) {
    return Math.abs(cx - this.left - this.width / 2) < this.width / 2 - label.length * 3.2;
  }

  drawLabel(owner, label, style) {
    const place = this.places.get(owner);
    return place !== undefined && this.fits(label, place[0]) && text(label, ...place, `halo ${style}`);
  }

  drawBackground(t, ticks) {
    const { panel, x, left, width, bottom } = this;
    const above = (label, cx) =>
      this.fits(label, cx) && Math.abs(cx - x(t)) > 24 + label.length * 3.4 && text(label, cx, 11);
    const band = ({ lane, role, t0, t1 }) =>
      t0 < t && line(t0 === -Infinity ? 0 : x(t0), this.y(lane), x(Math.min(t, t1)), this.y(lane), `band ${role}`);
    const idle = ([a, b]) => [box(x(a), TOP, x(b), bottom, "shortened"), above("≈ shortened ≈", (x(a) + x(b)) / 2)];
    return [
      panel.cycle && box(x(panel.cycle.first - 0.5), TOP, x(panel.cycle.last + 0.5), bottom, "cycle"),
      this.idle.map(idle),
      ticks.map((tick) => [line(x(tick), TOP, x(tick), bottom, "grid"), above(number(tick, this.digits), x(tick))]),
      panel.lanes.map((_, lane) => line(left, this.y(lane), left + width, this.y(lane), "lane")),
      panel.bands.map(band),
    ];
  }

  drawPlayhead(t) {
    const [at, clock] = [this.x(t), number(t, this.digits)];
    const half = 5 + clock.length * 3.8;
    return [
      line(at, 18, at, this.bottom, "playhead"),
      box(at - half, 2, at + half, 19, "clock", 4),
      text(clock, at, 10.5, "inverse"),
    ];
  }

  drawStep(step, t) {
    const kind = step.mark === "conflict" && t < this.scene.last ? "commit" : step.mark;
    const isPast = step.t <= t && !(this.scene.compact && step.t > this.panel.path.at(-1).t1);
    return html`<g class="${!isPast && "future"}">${mark(kind, this.x(step.t), this.y(step.lane))}
      ${isPast && this.drawLabel(step, step.tag, `tag ${kind}`)}</g>`;
  }

  drawArrow(arrow, t, isArriving) {
    const [x0, y0] = [this.x(arrow.t0), this.y(arrow.source)];
    const weight = arrow.hot ? "hot" : this.scene.timed && !isArriving && (this.isCrowded ? "faint" : "side");
    const group = (style, body) => html`<g class="arrow ${this.tone(arrow)} ${weight} ${style}">
      <title>${arrow.kind} ${arrow.fields}</title>${body}</g>`;
    if (arrow.t1 === null) {
      const distance = arrow.to - arrow.source;
      const end = [x0 + 20, y0 + 8 * Math.sign(distance) + 5 * distance];
      return t >= arrow.t0 && group("stub", [line(x0, y0, ...end), cross(...end)]);
    }
    const [dx, dy, bow] = [this.x(arrow.t1) - x0, this.y(arrow.to) - y0, arrow.bow];
    const point = (part) => [x0 + dx * part, this.y(laneAt(arrow, part))];
    const curve = (part, style) => html`<path class="${style}" fill="none"
      d="M${x0} ${y0}Q${x0 + (dx * part) / 2} ${y0 + (dy * (1 + bow) * part) / 2} ${point(part).join(" ")}"/>`;
    if (t < arrow.t0) return html`<g class="arrow t0 future">${curve(1)}</g>`;
    const part = t >= arrow.t1 ? 1 : (this.x(t) - x0) / dx;
    const [px, py] = point(part);
    if (part < 1) return group("", [curve(1, "ahead"), curve(part), html`<circle cx="${px}" cy="${py}" r="3"/>`]);
    const angle = (Math.atan2(dy * (1 - bow), dx) * 180) / Math.PI;
    const head = html`<path stroke="none" transform="translate(${px} ${py}) rotate(${angle})" d="M-3 0l-9-4v8z"/>`;
    const shaft = curve(1 - 7 / Math.hypot(dx, dy * (1 - bow)));
    return group(isArriving && "current", [shaft, arrow.lost ? cross(px, py) : head]);
  }

  // Highlight the label of the message that arrives in the current step.
  drawPill(arrow) {
    const full = `${arrow.kind} ${arrow.fields}`.trim();
    const label = !this.narrow && full.length < 16 ? full : arrow.kind;
    const half = label.length * 3.5 + 8;
    const place = this.places.get(arrow);
    const nearEnd = [this.x(arrow.t1) - 20, this.y(arrow.to) + Math.sign(arrow.source - arrow.to) * 28];
    const [wanted, cy] = place && place[0] > this.left ? place : nearEnd;
    const cx = clamp(wanted, this.left + half, this.left + this.width - half - 6);
    return [box(cx - half, cy - 10, cx + half, cy + 10, `pill t${arrow.tone}`, 10), text(label, cx, cy, "inverse")];
  }

  // Draw a part of the critical path as a bar below the lanes, and a wait also as a thick line on its lane.
  drawLeg(leg, t) {
    const [x0, x1, top] = [this.x(leg.t0), this.x(leg.t1), this.bottom + 4];
    const length = number(leg.t1 - leg.t0, this.digits);
    const [waits, name] = [leg.lane !== undefined, leg.text.split(":")[0]];
    const labels = [`${leg.text} ${length} ms`, `${name} ${length} ms`, `${name} ${length}`, `${length} ms`, length];
    const label = labels.find((each) => each.length * 6.7 + 4 < x1 - x0);
    return html`<g class="t${this.panel.tone} ${t <= leg.t0 && "future"}">
      <title>${leg.text}, ${number(leg.t1 - leg.t0, this.digits + 1)} ms</title>
      ${waits && t > leg.t0 && line(x0, this.y(leg.lane), Math.min(x1, this.x(t)), this.y(leg.lane), "wait")}
      ${box(x0, top, x1, top + 18, waits ? "leg waiting" : "leg")}
      ${label && text(label, (x0 + x1) / 2, top + 9, "inverse")}</g>`;
  }

  // Fade what happens after the response, which costs the client nothing.
  drawFinish(t) {
    const end = this.panel.path.at(-1).t1;
    const from = this.x(end);
    return t >= end && [
      box(from, TOP, this.width, this.bottom, "after"),
      line(from, TOP, from, this.bottom + 22, "finish"),
      this.width - from > 110 && text(`done at ${number(end, this.digits)} ms`, from + 8, this.bottom + 13, "tag left"),
    ];
  }
}

// --- replica cards ---

const NOTHING = html`<i class="none">empty</i>`;

// Return the log positions to show, which line up across replicas: all if they are few, and otherwise the disputed
// one, those that the step changes and the latest ones.
function shownPositions(scene, panel, count) {
  const known = panel.positions.filter((at) => panel.history[count].some((state) => state.log.has(at)));
  if (panel.positions.length <= 4) return [panel.positions, 0];
  const changed = (panel.steps[count - 1]?.changes ?? []).flatMap((change) => change.log ?? []).map(([at]) => at);
  const wanted = [...known, ...changed.slice(-3), panel.disputed].reverse();
  const chosen = [...new Set(wanted.filter((at) => known.includes(at)))].slice(0, scene.timed ? 4 : 7);
  return [known.filter((at) => chosen.includes(at)), scene.timed ? 0 : known.length - chosen.length];
}

function drawLog(scene, panel, count, state, before) {
  const [aligned, hidden] = shownPositions(scene, panel, count);
  const isHeld = (at) => at !== panel.disputed && state.log.has(at);
  const own = scene.timed && !aligned.some(isHeld) ? panel.positions.filter(isHeld) : []; // of a replica that lags
  const pinned = aligned.filter((at) => at === panel.disputed);
  const positions = own.length ? [...pinned, ...own.slice(pinned.length - 4)].sort(byNumber) : aligned;
  const cell = (at) => {
    const [entry, old] = [state.log.get(at), before.log.get(at)];
    const width = html`style="width:${Math.round(panel.widths.get(at))}px"`;
    if (!entry) {
      const isLost = old !== undefined && !scene.timed; // a simulated state holds only the latest entries
      return html`<span ${width} class="cell empty ${isLost && "new"}">
        <i>${at}</i>${isLost && html`<del>${old.text}</del>`}</span>`;
    }
    const isDisputed = panel.violation && count === panel.steps.length && at === panel.disputed && isDecided(entry);
    return html`<span ${width} title="${entry.text}: ${spelled(entry.status)}"
      class="cell t${entry.tone} ${entry.status} ${entry !== old && "new"} ${isDisputed && "disputed"}">
      <i>${at}</i><b>${entry.text}</b><small>${entry.note || spelled(entry.status)}</small></span>`;
  };
  const more = hidden > 0 && html`<span class="cell empty">${hidden} more</span>`;
  return html`<div class="log">${more}${positions.length ? positions.map(cell) : !scene.timed && NOTHING}</div>`;
}

function drawDisk(state, before, crashed) {
  const records = [...state.disk];
  const erased = crashed ? [...before.disk].filter(([key]) => !state.disk.has(key)).map(([, record]) => record) : [];
  const parts = [
    records.length > 6 && html`<i class="none">${records.length - 6} more</i>`,
    ...records.slice(-6).sort(([a], [b]) => byNumber(a, b)).map(([key, record]) =>
      html`<span class="${before.disk.get(key) !== record && "new"}">${record}</span>`),
    ...state.unsynced.map((record) =>
      html`<span class="unsynced ${!before.unsynced.includes(record) && "new"}">${record}, not synced</span>`),
    ...[...erased, ...(crashed ? before.unsynced : [])].slice(-4).map((record) => html`<del>${record}</del>`),
  ];
  return html`<div class="disk">${parts.some(Boolean) ? parts : NOTHING}</div>`;
}

// Draw a replica after `count` steps. What the last one changed is highlighted, or struck out if a crash lost it.
function drawCard(scene, panel, lane, count) {
  const [step, state] = [panel.steps[count - 1], panel.history[count][lane]];
  if (scene.compact) {
    const status = state.role === "down" ? "down" : [...state.log.values()].at(-1)?.status;
    return html`<div class="status">${status && html`<span class="cell t${panel.tone} ${status}">${spelled(status)}</span>`}</div>`;
  }
  const isActive = step?.lane === lane;
  const before = isActive ? panel.history[count - 1][lane] : state;
  const crashed = isActive && step.mark === "crash";
  const field = (name, style) => [
    crashed && before[name] !== state[name] && before[name] && html`<del>${before[name]}</del>`,
    state[name] && html`<span class="${style} ${state[name] !== before[name] && "new"}">${state[name]}</span>`,
  ];
  const log = state.role !== "down" && drawLog(scene, panel, count, state, before);
  const roleStyle = ["leader", "down"].includes(state.role) && state.role;
  return html`<div class="card ${isActive && "active"}">
    <div class="who"><b>${panel.lanes[lane]}</b>${field("role", roleStyle)}${field("ballot")}</div>
    ${log && [!scene.timed && html`<small>log</small>`, log]}
    ${!scene.timed && [html`<small>disk</small>`, drawDisk(state, before, crashed)]}</div>`;
}

// --- text ---

function drawNarration(scene, panel, t) {
  const step = panel.steps[stepsUntil(panel, t) - 1];
  const covers = (passage) => passage && passage.first <= t && t <= passage.last;
  const ending = panel.violation ? " lead to a violation" : panel.cycle ? " lead into a livelock" : "";
  const opening = scene.timed ? "" : `${scene.last} steps${ending}. Use the arrows or the slider.`;
  const caption = scene.compact && t === scene.last ? panel.summary : (step?.caption ?? opening);
  const story = panel.story.find(covers);
  const earlier = panel.steps.find((each) => each.mark === "conflict" && each.t < scene.last);
  const showsViolation = t === scene.last && panel.violation;
  return html`<p class="caption">${caption}</p>
    ${story && !showsViolation && html`<p class="story">${story.text}</p>`}
    ${panel.cycle && t >= panel.cycle.first && html`<p class="livelock">${panel.cycle.text}</p>`}
    ${showsViolation && html`<p class="violation">${panel.violation}
      ${earlier && html`<a href="#" data-go="${earlier.t}">See ${scene.timed ? `${number(earlier.t, 1)} ms` : `step ${earlier.t}`}</a>`}</p>`}`;
}

function drawMessages(scene, panel, t) {
  const chip = (arrow, target, hint, count = 1) => html`<button class="t${arrow.tone}" data-go="${target}" title="${hint}">
    ${panel.lanes[arrow.source]} → ${panel.lanes[arrow.to]} <b>${arrow.kind}</b> ${arrow.fields}
    ${count > 1 && `×${count}`}</button>`;
  const row = (name, parts) => html`<small>${name}</small><div>${parts.some(Boolean) ? parts : "nothing"}</div>`;
  const sent = panel.arrows.filter((arrow) => arrow.t0 <= t);
  const flying = sent.filter((arrow) => arrow.t1 !== null && t < arrow.t1);
  const alike = new Map(); // messages with the same label share a chip, which leads to the first arrival
  for (const arrow of flying.sort((a, b) => a.t1 - b.t1)) {
    const label = sourceOf(chip(arrow));
    alike.set(label, [...(alike.get(label) ?? []), arrow]);
  }
  const [groups, more] = [[...alike.values()].slice(0, 8), [...alike.values()].slice(8).flat().length];
  const undelivered = sent.filter((arrow) => arrow.t1 === null);
  const received = sent.filter((arrow) => arrow.t1 === t).map((arrow) => chip(arrow, arrow.t0, "Go to its departure"));
  return [
    !scene.timed && row("received", received),
    row("in flight", [
      ...groups.map((group) => chip(group[0], group[0].t1, "Go to its arrival", group.length)),
      more > 0 && html`<span>and ${more} more</span>`,
      undelivered.length > 0 &&
        html`<span>${flying.length > 0 && "and "}${undelivered.length} that this trace never delivers</span>`,
    ]),
  ];
}

function drawLegend({ panels, timed, compact, footnote }) {
  const icon = (content, label, width = 16) =>
    html`<span><svg width="${width}" viewBox="${-width / 2} -8 ${width} 16">${content}</svg>${label}</span>`;
  const any = (list, test) => panels.some((panel) => panel[list].some(test));
  const marks = { request: "request", timer: "timeout", elected: "elected", crash: "crash", commit: "commit", answer: "response" };
  const statuses = { preaccepted: "pre-accepted", accepted: "accepted", executed: "committed or executed" };
  const hasStatus = (status) => status === "executed" || any("cells", (cell) => cell.status === status);
  return [
    Object.entries(marks).map(([kind, label]) => any("steps", (step) => step.mark === kind) && icon(mark(kind), label)),
    any("bands", (band) => band.role === "leader") && icon(line(-12, 0, 12, 0, "band leader"), "leader", 24),
    any("arrows", (arrow) => arrow.lost || arrow.t1 === null) &&
      icon(html`<g class="arrow t0">${cross(0, 0)}</g>`, "not delivered"),
    panels.some((panel) => panel.cycle) && icon(box(-8, -8, 8, 8, "cycle"), "cycle"),
    timed && any("path", () => true) && icon(box(-4, -8, 4, 8, "leg waiting"), "waiting"),
    !compact && [
      Object.entries(statuses).map(([status, label]) =>
        hasStatus(status) && html`<span class="cell t0 ${status}">${label}</span>`),
      html`<span class="new">changed</span>`,
    ],
    html`<span class="wide">Keys: ← → Home End Space</span><span>${footnote}</span>`,
  ];
}

// Draw an overview above the slider. If there are too many marks, only the rarer kinds are shown. Of marks that would
// overlap in `width` pixels, the rarer kind is shown, and then the later one.
function drawOverview({ panels: [panel], first, last, timed, compact }, width) {
  const percent = (t) => (100 * (t - first)) / (last - first || 1);
  const kinds = ["conflict", "crash", "elected", "answer", timed ? "timer" : "commit"];
  const ofKinds = (count) => panel.steps.filter((step) => kinds.slice(0, count).includes(step.mark));
  const wanted = [5, 4, 3, 2].map(ofKinds).find((found) => found.length <= 30) ?? ofKinds(1);
  const steps = [];
  for (const step of wanted.sort((a, b) => kinds.indexOf(a.mark) - kinds.indexOf(b.mark) || b.t - a.t)) {
    if (steps.every(({ t }) => Math.abs(percent(t) - percent(step.t)) * width >= 100 * MARK)) steps.push(step);
  }
  const { cycle } = panel;
  return !compact && [
    cycle && html`<div class="repeats" title="${cycle.text}" data-go="${cycle.first}"
      style="left:${percent(cycle.first)}%;right:${100 - percent(cycle.last)}%"></div>`,
    steps.map((step) => html`<svg viewBox="-9 -9 18 18" data-go="${step.t}" style="left:${percent(step.t)}%">
      <title>${step.tag}</title>${mark(step.mark)}</svg>`),
  ];
}

const drawPosition = ({ timed, last }, t) =>
  timed ? `${number(t, last < 2 ? 3 : 1)} ms` : html`<span class="wide">Step </span>${t} / ${last}`;

function drawPanelFrame(scene, panel) {
  const part = (leg) => html`<tr><td>${number(leg.t1 - leg.t0, 2)} ms</td>
    <td>${leg.text}${leg.lane !== undefined && ` (${panel.lanes[leg.lane]})`}</td></tr>`;
  return html`<section>
    ${panel.title && html`<div class="title t${panel.tone}">
      <h3>${panel.title}</h3><b>${panel.result}</b>${!scene.compact && html`<span>${panel.summary}</span>`}</div>`}
    <div class="say" aria-live="polite"></div>
    <div class="stage"><svg class="diagram" role="img" aria-label="Space-time diagram"></svg><div class="cards"></div></div>
    ${!scene.compact && html`<div class="flight"></div>`}
    ${panel.path.length > 0 && html`<details><summary>Parts of the critical path</summary>
      <table>${panel.path.map(part)}</table></details>`}
    ${panel.steps.some((step) => step.detail) &&
      html`<details><summary>All fields of this step</summary><pre class="detail"></pre></details>`}
  </section>`;
}

function drawFrame(scenes, scene) {
  const button = (name, label, path) => html`<button class="${name}" aria-label="${label}" title="${label}">
    <svg viewBox="0 0 16 16"><path d="${path}"/></svg></button>`;
  const tab = (each, i) => html`<button data-tab="${i}" aria-pressed="${String(each === scene)}">${each.tab}</button>`;
  return html`${scenes.length > 1 && html`<div class="tabs">${scenes.map(tab)}</div>`}
    <header>${scene.title && html`<h2>${scene.title}</h2>`}<p>${scene.subtitle}</p></header>
    ${scene.notice && html`<p class="notice" role="note">${scene.notice}</p>`}
    <div class="controls">
      ${button("back", "Previous step", "M10 3 5 8l5 5")}${button("play", "Play")}
      ${button("next", "Next step", "m6 3 5 5-5 5")}
      <div class="track"><div class="marks"></div><input class="slider" type="range"
        aria-label="Position" min="${scene.first}" max="${scene.last}" step="${scene.timed ? "any" : 1}"></div>
      <a class="position" title="Link to this step"></a>
    </div>
    <div>${scene.panels.map((panel) => drawPanelFrame(scene, panel))}</div>
    <footer class="legend">${drawLegend(scene)}</footer>`;
}

// --- the element ---

class TracePlayer extends HTMLElement {
  connectedCallback() {
    if (this.shadowRoot) return;
    this.mode = this.dataset.mode;
    this.scenes = JSON.parse(this.dataset.scenes).map(readScene);
    this.attachShadow({ mode: "open" }).innerHTML = `<style>${STYLE}</style><div tabindex="0"></div>`;
    this.root = this.shadowRoot.lastChild;
    this.root.addEventListener("click", (event) => this.onClick(event));
    this.root.addEventListener("input", (event) => this.seek(Number(event.target.value)));
    (this.mode === "page" ? window : this.root).addEventListener("keydown", (event) => this.onKey(event));
    this.open(this.scenes[0]);
    new ResizeObserver(() => requestAnimationFrame(() => this.onResize())).observe(this);
    if (this.mode === "notebook") return;
    window.addEventListener("hashchange", () => this.followLink());
    window.addEventListener("load", () => this.followLink()); // the other players have their heights by then
    this.followLink();
  }

  find(selector) {
    return this.root.querySelector(selector);
  }

  open(scene) {
    cancelAnimationFrame(this.frame);
    Object.assign(this, { scene, playing: false, now: scene.timed ? scene.last : scene.first });
    fill(this.root, drawFrame(this.scenes, scene));
    this.sections = [...this.root.querySelectorAll("section")];
    this.layOut();
  }

  onResize() {
    if (this.clientWidth !== this.laidOutWidth) this.layOut();
  }

  layOut() {
    const { scene } = this;
    const narrow = (this.laidOutWidth = this.clientWidth) < NARROW;
    this.root.className = sourceOf(html`player ${this.mode} ${scene.timed && "timed"} ${scene.compact && "compact"}`);
    this.root.classList.toggle("narrow", narrow);
    // Printing runs no script, so the page gets this layout, scaled down.
    this.root.style.setProperty("--laid-out", `${this.clientWidth}px`);
    this.root.style.setProperty("--print-zoom", Math.min(1, PAPER / this.clientWidth));
    const [position, marks] = [this.find(".position"), this.find(".marks")];
    position.style.width = "auto";
    fill(position, drawPosition(scene, scene.last));
    position.style.width = `${position.offsetWidth + 1}px`; // the longest label, so that the slider keeps its length
    fill(marks, drawOverview(scene, marks.clientWidth));
    const longest = Math.max(...scene.panels.flatMap((panel) => panel.lanes.map((name) => name.length)));
    const gutter = clamp(8 + 7.6 * longest, scene.timed ? 74 : 0, narrow ? 74 : 146);
    const width = Math.max(200, this.find(".diagram").clientWidth - gutter);
    const axis = (scene.timed ? timeAxis : stepAxis)(scene, width, narrow);
    this.diagrams = scene.panels.map((panel, i) => {
      const [say, cards, svg] = [".say", ".cards", ".diagram"].map((name) => this.sections[i].querySelector(name));
      const pitch = this.pitchOf(panel, cards, narrow);
      cards.style.setProperty("--pitch", `${pitch}px`);
      svg.style.height = `${TOP + panel.lanes.length * pitch + (panel.path.length ? 28 : 0)}px`;
      const texts = scene.stops.map((t) => drawNarration(scene, panel, t));
      say.style.height = "auto";
      say.style.height = `${tallest(say, texts.sort((a, b) => b.source.length - a.source.length).slice(0, 60))}px`;
      return new Diagram(scene, panel, { ...axis, narrow, gutter, width, pitch });
    });
    this.describe();
    this.paint(this.now);
  }

  // Return the distance between lanes. On a wide screen a lane ends in its card, so the fullest card decides.
  pitchOf(panel, cards, narrow) {
    const { scene } = this;
    if (scene.compact) return narrow ? 19 : 24;
    if (narrow) return panel.lanes.length > 3 ? 44 : 60;
    const stride = Math.ceil(panel.steps.length / 100);
    const samples = panel.steps.flatMap((step, i) => (i % stride ? [] : [drawCard(scene, panel, step.lane, i + 1)]));
    cards.style.setProperty("--pitch", "0px");
    return Math.max(scene.timed ? 76 : 112, tallest(cards, samples));
  }

  // Update everything except the diagrams.
  describe() {
    const { scene, now } = this;
    scene.panels.forEach((panel, i) => {
      const count = stepsUntil(panel, now);
      const parts = {
        ".say": () => drawNarration(scene, panel, now),
        ".cards": () => panel.lanes.map((_, lane) => drawCard(scene, panel, lane, count)),
        ".flight": () => drawMessages(scene, panel, now),
        ".detail": () => panel.steps[count - 1]?.detail,
      };
      for (const [selector, draw] of Object.entries(parts)) {
        for (const node of this.sections[i].querySelectorAll(selector)) fill(node, draw());
      }
    });
    const position = this.find(".position");
    fill(position, drawPosition(scene, now));
    if (this.mode !== "notebook") position.href = this.link();
    this.find(".slider").value = now;
    this.find(".back").ariaDisabled = String(now === scene.first);
    this.find(".next").ariaDisabled = String(now === scene.last);
    this.find(".play").ariaLabel = this.playing ? "Pause" : "Play";
    this.find(".play path").setAttribute("d", this.playing ? "M5 3v10M11 3v10" : "M5 3v10l8-5z");
  }

  paint(t) {
    this.painted = t;
    this.diagrams.forEach((diagram, i) => fill(this.sections[i].querySelector(".diagram"), diagram.draw(t, this.now)));
  }

  // --- moving ---

  // Move to `t`. The text changes at once, and the diagram glides there within `duration` ms.
  go(t, duration) {
    const { first, last, timed } = this.scene;
    cancelAnimationFrame(this.frame);
    this.now = clamp(t, first, last);
    this.describe();
    this.updateAddress();
    const [from, began] = [this.painted, performance.now()];
    const isStill = !duration || matchMedia("(prefers-reduced-motion: reduce)").matches;
    const tick = () => {
      const elapsed = performance.now() - began;
      const part = isStill ? 1 : Math.min(1, elapsed / duration);
      this.paint(part < 1 ? from + (this.now - from) * part * (2 - part) : this.now);
      const lingers = this.playing && this.now < last && elapsed < (timed ? 450 : 1400);
      if (part < 1 || lingers) this.frame = requestAnimationFrame(tick);
      else if (this.playing && this.now < last) this.go(this.neighbour(1), 450);
      else if (this.playing) this.seek(this.now);
    };
    tick();
  }

  seek(t, duration = 0) {
    this.playing = false;
    this.go(t, duration);
  }

  neighbour(side) {
    const { stops } = this.scene;
    return (side > 0 ? stops.find((t) => t > this.now) : stops.findLast((t) => t < this.now)) ?? this.now;
  }

  togglePlay() {
    this.playing = !this.playing;
    if (!this.playing) this.seek(this.now);
    else if (this.now === this.scene.last) this.go(this.scene.first, 0);
    else this.go(this.neighbour(1), 450);
  }

  onClick(event) {
    const within = (selector) => event.target.closest(selector);
    if (within("[data-tab]")) {
      this.open(this.scenes[within("[data-tab]").dataset.tab]);
      this.updateAddress();
    } else if (within("[data-go]")) {
      event.preventDefault();
      this.seek(Number(within("[data-go]").dataset.go), 350);
    } else if (within(".diagram")) {
      const diagram = this.diagrams[this.sections.indexOf(within("section"))];
      const px = event.clientX - within(".diagram").getBoundingClientRect().left - diagram.gutter + diagram.left;
      const distance = (t) => Math.abs(diagram.x(t) - px);
      this.seek(this.scene.stops.reduce((best, t) => (distance(t) < distance(best) ? t : best)), 250);
    } else if (within(".play")) this.togglePlay();
    else if (within(".back, .next")) this.seek(this.neighbour(within(".next") ? 1 : -1), 250);
    if (!event.target.isConnected) this.root.focus({ preventScroll: true }); // redrawing removed the focused element
  }

  onKey(event) {
    const actions = {
      ArrowLeft: () => this.seek(this.neighbour(-1), 200),
      ArrowRight: () => this.seek(this.neighbour(1), 250),
      Home: () => this.seek(this.scene.first),
      End: () => this.seek(this.scene.last),
    };
    if (!event.composedPath()[0].closest?.("button, summary")) actions[" "] = () => this.togglePlay();
    if (!actions[event.key] || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    event.stopPropagation();
    actions[event.key]();
  }

  // --- links: #step=24, or #KEY/ms=107 if the scene has a key ---

  link() {
    const { key, unit } = this.scene;
    return `#${key && `${encodeURIComponent(key)}/`}${unit}=${this.now}`;
  }

  updateAddress() {
    if (this.mode === "notebook") return;
    try {
      history.replaceState(null, "", this.link());
    } catch {
      // Browsers limit the rate of changes, and forbid them in some frames. The link next to the slider still works.
    }
  }

  followLink() {
    const [, key = "", value] = location.hash.match(/^#(?:(.*)\/)?(?:step|ms)=(-?[\d.]+(?:e-\d+)?)$/) ?? [];
    const scene = this.scenes.find((each) => encodeURIComponent(each.key) === key);
    if (!scene || !Number.isFinite(Number(value))) return;
    if (scene !== this.scene) this.open(scene);
    this.seek(scene.timed ? Number(value) : Math.round(Number(value)));
    if (this.mode === "page") return;
    this.scrollIntoView();
    this.root.focus({ preventScroll: true });
  }
}

if (!customElements.get("trace-player")) customElements.define("trace-player", TracePlayer);

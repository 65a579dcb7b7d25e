// Runs the game's page. The position is in the address, #LEVEL/move,move,... Python plays the moves.
/* global Diagram, TOP, addressOf, drawLegend, drawLevels, drawNews, drawPrimer, drawReplica, drawRule, drawSave, drawTools, fill, html, readScene, stepAxis */

const $ = (selector) => document.querySelector(selector);
const NOTES = [
  "A replica's messages to itself arrive at once, so one reply makes a majority of three.",
  "×2 delivers a message and keeps a copy.",
  "R0↔R1 delivers all between these two, replies included.",
  "Keys: ← undo, → redo.",
];

/** Reads from the browser's storage of that name, or writes `value` to it. A browser may forbid both. */
function stored(storage, key, value) {
  try {
    return value === undefined ? window[storage].getItem(key) : window[storage].setItem(key, value);
  } catch {
    return null;
  }
}

// `plan` is the rest of the last hint's way to win, for as long as the player follows it. In the level `guided`,
// the player has asked for a move before, so a hint shows it at once. A level's links lead to its last position,
// which is in `addresses`.
const game = {
  position: null, undone: [], hint: null, plan: [], labels: {}, guided: "", showsIntact: false, beaten: new Set(), addresses: {},
};
const sent = new Set(); // the moves that await their answer
let recorded = ""; // what the page last wrote into the text area
let recordedLevel = "";
let lastClickMoved = false;
let queue = Promise.resolve();
let worker = null;

async function askServer(body) {
  const request = { method: "POST", headers: { "Content-Type": "application/json" }, body };
  const response = await fetch("answer", request).catch(() => null);
  if (!response) throw new Error("the server has stopped.");
  if (!response.ok) throw new Error(await response.text());
  return response.text();
}

function askWorker(body) {
  if (!worker) {
    fill($(".news"), "Loading Python into your browser (20 MB, once) …");
    worker = new Worker(document.body.dataset.worker, { type: "module" });
  }
  return new Promise((resolve, reject) => {
    worker.onmessage = ({ data }) => (data.error ? reject(new Error(data.error)) : resolve(data.reply));
    worker.onerror = () => reject(new Error("Python did not start in this browser."));
    worker.postMessage(body);
  });
}

const ask = (question) => (document.body.dataset.worker ? askWorker : askServer)(JSON.stringify(question)).then(JSON.parse);

// Run tasks in order, so that a quick second click builds on the first.
function enqueue(task) {
  const complain = (error) => fill($(".news"), html`<p class="violation">No answer: ${error.message}</p>`);
  const done = queue.then(task).catch(complain).then(() => (document.body.ariaBusy = String(queue !== done)));
  [queue, document.body.ariaBusy] = [done, "true"];
}

const textOf = (moves) => [...game.position.header, ...moves, ""].join("\n");

// The game changes only once the answer has come, so an action that gets none can be repeated.
async function show(text, plan = [], undone = game.undone) {
  const position = await ask({ text, level: text ? game.position?.name : undefined });
  Object.assign(game, { position, plan, undone, hint: null, showsIntact: false });
  if (position.is_won) game.beaten.add(position.name);
  for (const { name } of position.menu.filter((each) => each.number > 0)) {
    if (game.beaten.has(name)) stored("localStorage", `won ${name}`, "yes");
    else if (stored("localStorage", `won ${name}`)) game.beaten.add(name);
  }
  const lines = [...position.header.slice(1), ...position.moves];
  game.addresses[position.name] = `#${position.name}/${lines.join(",").replaceAll(" ", "+")}`;
  history.replaceState(null, "", game.addresses[position.name]);
  draw();
}

// Each answer overwrites the page's address, so a task that waits for its turn must bring its own.
function follow(address) {
  const [name, lines = ""] = new URLSearchParams(`game=${address.slice(1)}`).get("game").split("/");
  return replay(name && [`level ${name}`, ...lines.split(",")].join("\n"));
}

/** Goes to the level's last position, which includes the moves that were answered after its link was drawn. */
function enter(name) {
  const address = () => addressOf(name, game.addresses);
  if (address() !== location.hash) history.pushState(null, "", address());
  enqueue(() => (name === game.position.name ? show(textOf(game.position.moves), game.plan) : follow(address())));
}

function draw() {
  const { position, hint, showsIntact } = game;
  const { board } = showsIntact ? position.intact : position;
  const [scene, narrow] = [readScene(board.scene), document.body.clientWidth < 900];
  const focused = document.activeElement;
  const lane = [...$(".replicas").children].indexOf(focused.closest(".replica"));
  document.body.className = `player ${narrow ? "narrow" : ""} ${position.is_won ? "over" : ""}`;
  fill($("nav"), drawLevels(game));
  fill($("h1"), position.goal);
  fill($(".flaw"), position.situation);
  fill($(".tools"), drawTools(game, scene.panels[0].flying));
  fill($(".news"), drawNews(game));
  fill($(".rule"), showsIntact && drawRule(position.intact));
  fill($(".replicas"), board.replicas.map((_, each) => drawReplica(board, scene, each, position.is_won)));
  fill($(".legend"), [drawLegend(scene).slice(0, -1), NOTES.map((note) => html`<span>${note}</span>`)]);
  fill($(".primer"), position.primer && drawPrimer(position.primer));
  $(".primer").hidden = !position.primer;
  drawRecord();
  $("nav").scrollLeft = $("nav [aria-current=true]").offsetLeft - 140;
  if (hint?.isShown) $(`.replicas [data-move="${CSS.escape(hint.moves[0])}"]`)?.classList.add("hinted");
  if (!focused.isConnected) {
    const heir = $(`[data-do="${focused.dataset.do}"]:enabled`) ?? $(".replicas").children[lane]?.querySelector("button:enabled");
    ($(".hinted") ?? heir ?? $(".news button"))?.focus({ preventScroll: true });
  }
  drawDiagram(scene, narrow);
  // On a phone, the desk covers the bottom of the screen.
  document.documentElement.style.scrollPaddingBlock = `8px ${8 + (narrow ? $(".desk").offsetHeight : 0)}px`;
}

function drawHint() {
  draw();
  $(".hinted")?.scrollIntoView({ block: "nearest" });
}

/**
 * Writes the moves into the text area, unless it holds a draft: typed text that is not played yet. Each level has its
 * own draft. The file to save always has the moves on the board.
 */
function drawRecord() {
  const [{ position }, area] = [game, $("textarea")];
  if (position.name !== recordedLevel) {
    recordedLevel = position.name;
    Object.assign(area, { value: stored("sessionStorage", `draft ${recordedLevel}`) || recorded, disabled: false });
    $(".record").open ||= area.value !== recorded;
  }
  const hasDraft = area.value !== recorded;
  if (!hasDraft) area.value = recorded = textOf(position.moves);
  stored("sessionStorage", `draft ${recordedLevel}`, hasDraft ? area.value : "");
  fill($(".record .save"), drawSave(position, hasDraft ? "Save the moves on the board, not the typed text" : "Save"));
  $("[data-do=discard]").hidden = !hasDraft;
}

function discardDraft() {
  $("textarea").value = recorded;
  drawRecord();
}

function drawDiagram(scene, narrow) {
  const [svg, [panel], gutter] = [$(".diagram"), scene.panels, 24];
  const pitch = narrow ? 46 : $(".replica").offsetHeight;
  svg.style.height = `${TOP + panel.lanes.length * pitch}px`;
  const width = Math.max(200, svg.clientWidth - gutter);
  const axis = stepAxis({ stops: scene.stops, end: Math.max(scene.last + 1, 6) }, width + 50, true);
  const diagram = new Diagram(scene, panel, { ...axis, narrow, gutter, width, pitch });
  const [slider, hiddenWidth] = [$(".earlier input"), Math.max(0, axis.x(scene.last + 1) + 12 - width)];
  const paint = () => fill(svg, diagram.draw(scene.last, scene.last, Number(slider.value)));
  Object.assign(slider, { max: hiddenWidth, value: hiddenWidth, oninput: paint });
  $(".earlier").hidden = hiddenWidth < 40;
  paint();
}

function takeBack(count, kept = []) {
  const { moves } = game.position;
  return show(textOf([...moves.slice(0, -count), ...kept]), [], [...game.undone, ...moves.slice(-count).reverse()]);
}

const ACTIONS = {
  undo: () => takeBack(1),
  rewind: () => game.hint?.undo && takeBack(game.hint.undo, game.hint.kept),
  restart: () => takeBack(Infinity),
  redo: () => show(textOf([...game.position.moves, ...game.undone.slice(-1)]), [], game.undone.slice(0, -1)),
  async hint() {
    game.hint = { text: "Searching …" };
    draw();
    const [found, { plan }] = [await ask({ text: textOf(game.position.moves), hint: true }), game];
    const isWorse = plan.length > 0 && (found.moves.length === 0 || found.moves.length > plan.length); // on a busy machine
    game.hint = isWorse ? { idea: found.idea, text: `A win is at most ${plan.length} move${plan.length > 1 ? "s" : ""} away.`, moves: plan } : found;
    [game.plan, game.labels] = [game.hint.moves, { ...game.labels, ...found.labels }];
    game.hint.isShown = game.plan.length > 0 && game.guided === game.position.name;
    drawHint();
  },
  reveal() {
    [game.hint.isShown, game.guided] = [true, game.position.name];
    drawHint();
  },
  intact() {
    game.showsIntact = !game.showsIntact;
    draw();
    if (game.showsIntact) $(".rule section")?.scrollIntoView({ block: "nearest" });
  },
  async replay() {
    const [typed, level] = [$("textarea").value, recordedLevel];
    await replay(typed.trim() ? typed : textOf([]));
    if (recordedLevel !== level) { // the text names another level, and moves there
      stored("sessionStorage", `draft ${level}`, "");
      $("textarea").value = typed;
    }
    if (!game.position.error && $("textarea").value === typed) discardDraft();
    else drawRecord();
  },
  discard: discardDraft,
};

function replay(text, plan = []) {
  return show(text, plan, []);
}

function play(line) {
  if (sent.has(line)) return;
  sent.add(line);
  const rest = () => (game.plan[0] === line ? game.plan.slice(1) : []);
  enqueue(() => replay(textOf([...game.position.moves, line]), rest()).finally(() => sent.delete(line)));
}

document.addEventListener("click", (event) => {
  const { move: line, do: action, level } = event.target.closest("button, a")?.dataset ?? {};
  if (level && (event.altKey || event.ctrlKey || event.metaKey || event.shiftKey)) return; // such as for a new window
  if (level) event.preventDefault();
  if (event.detail > 1 && (line || lastClickMoved)) return; // a double click, whose second half may hit the next button
  lastClickMoved = Boolean(line);
  if (line) play(line);
  else if (level) enter(level);
  else if (action) enqueue(ACTIONS[action]);
});
$("textarea").addEventListener("input", drawRecord);
document.addEventListener("keydown", (event) => {
  const action = { ArrowLeft: "undo", ArrowRight: "redo" }[event.key];
  if (action && !event.altKey && !event.metaKey && !event.target.matches("textarea, input")) enqueue(ACTIONS[action]);
});
document.addEventListener("pointerover", ({ target }) => {
  const index = target.closest(".chip")?.dataset.flying;
  for (const arrow of document.querySelectorAll(".flying")) arrow.classList.toggle("lit", arrow.dataset.flying === index);
});
window.addEventListener("hashchange", ({ newURL }) => enqueue(() => follow(new URL(newURL).hash)));
window.addEventListener("resize", () => game.position && draw());
fill($(".news"), "Loading …");
enqueue(() => follow(location.hash));

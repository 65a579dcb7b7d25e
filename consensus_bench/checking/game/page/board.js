// Draws a position of the game (see answers.py) as markup. It shares a scope with the player's drawing scripts.
/* global drawCard, html */
/* exported addressOf, drawLevels, drawNews, drawPrimer, drawReplica, drawRule, drawSave, drawTools */

const button = (label, action, isEnabled = true, style = "") =>
  html`<button class="${style}" data-do="${action}" ${!isEnabled && "disabled"}>${label}</button>`;
const move = (label, line, style = "", title = line) =>
  html`<button data-move="${line}" title="${title}" class="${style}" ${!line && "disabled"}>${label}</button>`;

const addressOf = (name, addresses) => addresses[name] ?? `#${name}`;

function drawSave({ version, header, moves, name }, label) {
  const file = [`version ${version}`, ...header, ...moves, ""].join("\n");
  return html`<a class="button" download="${name}.txt" href="data:text/plain,${encodeURIComponent(file)}">${label}</a>`;
}

function drawLevels({ position: { menu, name }, beaten, addresses }) {
  const tab = (each) => html`<a href="${addressOf(each.name, addresses)}" data-level="${each.name}" aria-current="${String(each.name === name)}">
    ${each.number > 0 && each.number} ${each.title}${beaten.has(each.name) && " ✓"}</a>`;
  return html`<span>${menu.filter((each) => each.number).map(tab)}</span>
    <span><small>Free play</small>${menu.filter((each) => !each.number).map(tab)}</span>`;
}

function drawTools({ position, undone }, flying) {
  const links = [...new Set(flying.map(({ source, to }) => [source, to].sort().join(" ")))].sort();
  const pair = (link) => move(`R${link.replace(" ", "↔R")}`, `settle ${link}`, "", "Run until quiet between these two");
  const shortcuts = links.length > 0 && !position.is_won && !position.is_duel && html`<span>
    ${move("Run until quiet", "settle", "", "Deliver everything in order, replies included")}
    <small>or only</small>${links.slice(0, 3).map(pair)}${move("Drop all", "drop all")}</span>`;
  return html`<span>${button("Undo", "undo", position.moves.length)}${button("Redo", "redo", undone.length)}
    ${button("Restart", "restart", position.moves.length)}${button("Hint", "hint", !position.is_won)}
    ${drawSave(position, "Save")}</span>${shortcuts}`;
}

function drawNews({ position, hint, labels, showsIntact, addresses }) {
  const { menu, intact, error } = position;
  const next = menu[menu.findIndex((each) => each.name === position.name) + 1];
  const onward = next?.number > 0 && html`<a class="button" href="${addressOf(next.name, addresses)}" data-level="${next.name}">Next level</a>`;
  if (showsIntact) {
    return html`<p class="caption"><b>${intact.text}</b></p><p>${position.lesson}</p>
      <p class="after">${button("Back to your game", "intact")}${onward}</p>`;
  }
  if (position.is_won) {
    const label = position.is_duel ? "Now stop the timeouts" : "Try these moves on the intact protocol";
    return html`<p class="caption"><b class="won">You broke it.</b> ${position.verdict}</p><p>${position.news}</p>
      <p class="after">${intact && button(label, "intact", true, "primary")}${onward}${drawSave(position, "Save your win")}</p>`;
  }
  const [line] = hint?.moves ?? [];
  const reveal = line && (hint.isShown ? move(`Next: ${labels[line]}`, line, "link") : button("Show the next move", "reveal", true, "link"));
  const style = error ? "violation" : hint ? "hint" : position.is_lost ? "violation" : "story";
  const advice = hint && [!hint.isShown && hint.idea, (hint.isShown || !line || !hint.idea) && hint.text].filter(Boolean).join(" ");
  return html`<p class="caption">${position.news}</p><p class="${style}">${error || advice || position.verdict} ${reveal}
    ${hint?.undo > 0 && button("Undo to there", "rewind", true, "link")}</p>
    ${hint?.scope && html`<details class="scope"><summary>Bounds of the search</summary>${hint.scope}</details>`}`;
}

function drawInbox(board, flying, lane) {
  const chip = ({ source, kind, fields, tone, index }) => {
    const { deliver, duplicate, drop } = board.messages[index];
    return html`<span class="chip t${tone}" data-flying="${index}">
      ${move(html`<small>R${source} →</small> <b>${kind}</b> ${fields}`, deliver, "deliver", "Deliver")}
      ${duplicate && move("×2", duplicate, "minor", "Deliver, and keep a copy in flight")}
      ${drop && move("drop", drop, "minor", "Lose this message")}</span>`;
  };
  const own = flying.filter((arrow) => arrow.to === lane);
  return html`<div class="inbox">
    <p><small>${own.length ? `In flight to R${lane}: click to deliver` : `Nothing in flight to R${lane}`}</small>
    ${own.length > 1 && move("deliver all", `inbox ${lane}`, "link")}</p>${own.map(chip)}</div>`;
}

function drawTally({ kind, subject, voters }) {
  const names = Object.entries(voters).map(([voter, value]) => `R${voter}${value && ` (reports ${value})`}`);
  return html`<p class="tally">${kind} received for ${subject}: <b>${names.join(", ")}</b></p>`;
}

function drawReplica(board, scene, lane, isOver) {
  const [{ is_up, tallies, buttons }, [panel]] = [board.replicas[lane], scene.panels];
  const action = (each) => move(each.label, each.move, `${each.verb} t${each.tone}`);
  return html`<div class="replica ${!is_up && "absent"}">
    <div class="host">${drawCard(scene, panel, lane, panel.steps.length)}${tallies.map(drawTally)}
      <div class="actions">${!isOver && buttons.map(action)}</div></div>
    ${is_up && !isOver && drawInbox(board, panel.flying, lane)}</div>`;
}

const drawPrimer = ({ title, text, terms }) => html`<summary>${title}</summary>
  <div><p>${text}</p><dl>${Object.entries(terms).map(([term, meaning]) => html`<dt>${term}</dt><dd>${meaning}</dd>`)}</dl></div>`;

const drawRule = ({ sides }) => sides.map(({ text, code }, i) =>
  html`<section><h3>${i ? "With the rule" : "Without the rule"}</h3><p>${text}</p>${code && html`<pre>${code}</pre>`}</section>`);

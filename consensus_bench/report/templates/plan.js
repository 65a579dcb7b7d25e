"use strict";
// The interactive map of `consensus-bench plan`. A site is identified by its index in `data.sites`.
// placement/interactive_map.py supplies `data`:
//   sites     [{code, place, longitude, latitude}]
//   delay_ms  one-way delays, indexed by [from][to]; null if not measured
//   zone_ms   the round-trip time between two zones of a region
//   demand    {conflict, reads, read_by, route}: the conflict rate, the share of reads, the read mode and the route
//   users     {site: weight} of the client sites
//   choices   [{replicas, leader, protocol, is_today}]: deployments, best first; `is_today` marks the current one
//   coasts    coastlines, as rings of [longitude, latitude]
//   frame     the corners of the map
//   plane     {size, positions} of a diagram that replaces the map if no site has coordinates; otherwise null
const indexes = data.sites.map((_, i) => i);
const byCode = new Map(data.sites.map((site, i) => [encodeURIComponent(site.code), i]));
// The selection: {replicas: [site], leader: site, users: {site: weight}, down: [site], protocol}.
// A site appears in `replicas` once per replica. `protocol` is "led" (leader-based) or "epaxos".
let state = fromHash() || { users: data.users, down: [], ...data.choices[0] };

// --- latency formulas, as in consensus_bench/topology/placement.py -------------------------------------------------

const majority = (size) => Math.floor(size / 2) + 1;
const fastQuorum = (size) => { const f = Math.floor((size - 1) / 2); return size - Math.min(f, Math.floor((size - f + 1) / 2)); };
const oneWay = (a, b) => (a === b ? 0 : data.delay_ms[a][b] ?? Infinity);
const roundTrip = (a, b) => oneWay(a, b) + oneWay(b, a);

/** Time in ms until `at` has responses from the `quorum` nearest live replicas, including itself. */
function quorumRound(up, at, quorum) {
  const itself = up.indexOf(at); // any other replica in the same region is in a different zone
  const rounds = up.map((r, k) => (r === at && k !== itself ? data.zone_ms : roundTrip(at, r))).sort((a, b) => a - b);
  return quorum <= rounds.length ? rounds[quorum - 1] : Infinity;
}

/** The replica to which a client at `site` sends its requests. `leader` is null for a leaderless protocol. */
function contact(up, site, leader) {
  if (data.demand.route === "leader" && leader !== null) return leader;
  return up.reduce((best, r) => (roundTrip(site, r) < roundTrip(site, best) ? r : best));
}

/** Latency in ms of a client at `site`. `size` is the cluster size, including failed replicas. */
function latency(up, size, leader, site, protocol) {
  if (!up.length) return Infinity;
  const led = protocol !== "epaxos";
  const entry = contact(up, site, led ? leader : null);
  const { conflict, reads, read_by, route } = data.demand;
  const byMajority = quorumRound(up, entry, majority(size));
  if (byMajority === Infinity) return Infinity;
  let trip = roundTrip(site, entry);
  if (led) trip = route === "direct" ? oneWay(site, entry) + oneWay(entry, leader) + oneWay(leader, site) : trip + roundTrip(entry, leader);
  // Without a fast quorum, every EPaxos command takes the slow path: two round trips to a majority.
  const leaderless = up.length < fastQuorum(size) ? 2 * byMajority : quorumRound(up, entry, fastQuorum(size)) + conflict * byMajority;
  const write = trip + (led ? quorumRound(up, leader, majority(size)) : leaderless);
  const read = { log: write, lease: led ? trip : write, quorum: roundTrip(site, entry) + byMajority }[read_by];
  return write === Infinity ? write : write + reads * (read - write);
}

/** Returns {latencies: {site: ms}, mean, worst: [site, ms], leader} for a deployment whose regions `down` have failed. */
function evaluate(down, choice = state) {
  const size = choice.replicas.length;
  const up = choice.replicas.filter((r) => !down.includes(r));
  const withLeader = (leader) => {
    const latencies = new Map(Object.keys(state.users).map((u) => [Number(u), latency(up, size, leader, Number(u), choice.protocol)]));
    let total = 0, shares = 0, worst = [null, -1];
    for (const [site, ms] of latencies) {
      total += state.users[site] * ms; shares += state.users[site];
      if (ms > worst[1]) worst = [site, ms];
    }
    return { latencies, mean: total / shares, worst, leader };
  };
  const leaders = choice.protocol === "epaxos" || !up.length ? [null] : up.includes(choice.leader) ? [choice.leader] : up;
  return leaders.map(withLeader).reduce((best, each) => (each.mean < best.mean ? each : best));
}

// --- the page ------------------------------------------------------------------------------------------------------

const name = (i) => (data.sites[i].place || data.sites[i].code).replace(/ \(.*/, "");
const ms = (value) => (Number.isFinite(value) ? value.toFixed(1) : "no majority");
const isPlaced = (i) => data.sites[i].longitude !== null;
// Sites without coordinates are drawn in rows below the map.
const unplaced = data.plane ? [] : indexes.filter((i) => !isPlaced(i));
const perRow = 6;
const [width, worldHeight] = data.plane ? [data.plane.size[0], 0] : [1000, 470];
const height = data.plane ? data.plane.size[1] : worldHeight + 60 * Math.ceil(unplaced.length / perRow);
const projection = d3.geoEquirectangular().fitExtent([[0, 0], [width, worldHeight || 1]], data.frame);
const position = (i) => {
  if (data.plane) return data.plane.positions[i];
  if (isPlaced(i)) return projection([data.sites[i].longitude, data.sites[i].latitude]);
  const number = unplaced.indexOf(i);
  return [((number % perRow) + 0.5) * (width / perRow), worldHeight + 60 * Math.floor(number / perRow) + 36];
};
const map = d3.select("#map").attr("viewBox", `0 0 ${width} ${height}`).classed("world", worldHeight > 0);
// D3 fills the area to the right of a ring. A ring that covers over half the globe is wound the wrong way, so reverse it.
const land = (worldHeight ? data.coasts : []).map((ring) => ({ type: "Polygon", coordinates: [ring] }))
  .map((polygon) => (d3.geoArea(polygon) > 2 * Math.PI ? (polygon.coordinates[0].reverse(), polygon) : polygon));
map.append("svg").attr("width", width).attr("height", worldHeight).selectAll("path").data(land).join("path").attr("class", "land").attr("d", d3.geoPath(projection));
const routes = map.append("g");
const dots = map.append("g").selectAll("g").data(indexes).join("g")
  .attr("role", "button").attr("tabindex", 0).attr("data-site", (i) => data.sites[i].code)
  .attr("transform", (i) => `translate(${position(i)})`)
  .on("click", (_, i) => click(i))
  .on("keydown", (event, i) => { if (event.key === "Enter" || event.key === " ") { event.preventDefault(); click(i); } });
dots.append("circle").attr("class", "touch").attr("r", 13);
dots.append("circle").attr("class", "dot");
dots.append("circle").attr("class", "users").attr("r", 11);
dots.append("text");
dots.append("title").text((i) => `${name(i)} (${data.sites[i].code})`);

function click(i) {
  const toggled = (list) => (list.includes(i) ? list.filter((each) => each !== i) : [...list, i]);
  const act = document.querySelector("#act input:checked").value;
  const users = Object.keys(state.users).map(Number);
  const needed = act === "replica" && !state.replicas.includes(i) ? [...state.replicas, ...users]
    : act === "users" && !users.includes(i) ? state.replicas : [];
  const unknown = needed.find((other) => roundTrip(i, other) === Infinity);
  if (unknown !== undefined) {
    document.querySelector("#summary").textContent = `The topology has no round-trip time between ${name(i)} and ${name(unknown)}.`;
    return;
  }
  if (act === "replica" && !(state.replicas.length === 1 && state.replicas[0] === i)) state.replicas = toggled(state.replicas);
  if (act === "leader" && state.replicas.includes(i)) state.leader = i;
  if (act === "down") state.down = toggled(state.down);
  if (act === "users" && i in state.users && Object.keys(state.users).length > 1) delete state.users[i];
  else if (act === "users") state.users[i] = state.users[i] || 1;
  if (!state.replicas.includes(state.leader)) state.leader = bestLeader();
  show();
}

function bestLeader() {
  const means = state.replicas.map((leader) => { state.leader = leader; return evaluate([]).mean; });
  return state.replicas[means.indexOf(Math.min(...means))];
}

function show() {
  const now = evaluate(state.down);
  const up = state.replicas.filter((r) => !state.down.includes(r));
  const led = state.protocol === "led";
  const [worst, longest] = now.worst;
  document.querySelector("#summary").textContent = Number.isFinite(now.mean)
    ? `Mean latency: ${ms(now.mean)} ms. Slowest site: ${name(worst)}, ${ms(longest)} ms.` +
      (led ? ` ${state.replicas.length} replicas, leader in ${name(now.leader)}.` : ` ${state.replicas.length} replicas, no leader.`)
    : `${up.length} of ${state.replicas.length} replicas are up: the cluster has no majority and is unavailable.`;
  dots.attr("class", (i) => ["site", state.replicas.includes(i) && "replica", led && i === now.leader && "leader",
    i in state.users && "has-users", state.down.includes(i) && "down"].filter(Boolean).join(" "));
  dots.select(".dot").attr("r", (i) => (state.replicas.includes(i) ? 7.5 : 4));
  label(indexes.filter((i) => !isPlaced(i) || state.replicas.includes(i) || i in state.users));
  const nearest = Object.keys(state.users).map(Number).filter(() => up.length)
    .map((u) => [u, contact(up, u, now.leader)]);
  const point = (i) => [data.sites[i].longitude, data.sites[i].latitude];
  routes.selectAll("path").data(nearest.filter(([u, r]) => u !== r)).join("path").attr("class", "route").attr("d", ([u, r]) =>
    isPlaced(u) && isPlaced(r) ? d3.geoPath(projection)({ type: "LineString", coordinates: [point(u), point(r)] })
      : `M${position(u)}Q${(position(u)[0] + position(r)[0]) / 2},${Math.min(position(u)[1], position(r)[1]) - 30} ${position(r)}`);

  const rows = d3.select("#users tbody").selectAll("tr").data([...now.latencies], ([site]) => site).join((enter) => {
    const row = enter.append("tr").attr("data-site", ([site]) => data.sites[site].code);
    row.append("td").text(([site]) => name(site));
    row.append("td").attr("class", "n").append("input").attr("type", "number").attr("min", 0).attr("step", "any")
      .attr("aria-label", ([site]) => `share of ${name(site)}`)
      .on("input", (event, [site]) => { if (event.target.value > 0) { state.users[site] = Number(event.target.value); show(); } });
    row.append("td").attr("class", "n latency");
    row.append("td").attr("class", "bar").append("div");
    return row;
  });
  rows.select("input").property("value", ([site]) => state.users[site]);
  rows.select(".latency").text(([, each]) => ms(each));
  rows.select(".bar div").style("width", ([, each]) => `${Number.isFinite(each) && longest > 0 ? (100 * each) / longest : 0}%`);

  const losses = [...new Set(state.replicas)].map((r) => [r, evaluate([...state.down, r])]);
  const lost = d3.select("#losses tbody").selectAll("tr").data(losses).join("tr");
  lost.selectAll("td").data(([r, after]) => [name(r), ms(after.mean),
    Number.isFinite(after.mean) ? `${name(after.worst[0])} ${ms(after.worst[1])}` : ""]).join("td")
    .attr("class", (_, column) => (column ? "n" : null)).text((text) => text);
  const choiceRows = d3.select("#choices tbody").selectAll("tr").data(data.choices).join((enter) => {
    const row = enter.append("tr");
    row.append("td").append("button").on("click", (_, choice) => { state = { ...state, ...choice, down: [] }; show(); });
    for (const kind of ["n", "n", "n"]) row.append("td").attr("class", kind);
    return row;
  });
  const same = (a, b) => a.protocol === b.protocol && `${[...a.replicas].sort()}` === `${[...b.replicas].sort()}` && (a.protocol === "epaxos" || a.leader === b.leader);
  choiceRows.attr("aria-current", (choice) => (same(choice, state) ? "true" : null));
  choiceRows.select("button").text(describe);
  choiceRows.selectAll("td.n").data((choice) => { const each = evaluate([], choice); return [each.mean, each.worst[1], afterLoss(choice)]; }).text(ms);

  for (const input of document.querySelectorAll("#protocol input")) input.checked = input.value === state.protocol;
  history.replaceState(null, "", toHash());
}

/** Describes a deployment, as in "Frankfurt (leader), Zurich, London 2", where London has two replicas. */
function describe({ replicas, leader, protocol, is_today }) {
  const regions = [...new Set(replicas)].sort((a, b) => (b === leader) - (a === leader));
  return regions.map((r, k) => {
    const count = replicas.filter((each) => each === r).length;
    return name(r) + (count > 1 ? ` ${count}` : "") + (protocol === "led" && k === 0 ? " (leader)" : "");
  }).join(", ") + (protocol === "led" ? "" : " (EPaxos)") + (is_today ? ": today" : "");
}

/** Mean latency after the worst single region failure. */
const afterLoss = (choice) => Math.max(...new Set(choice.replicas.map((r) => evaluate([r], choice).mean)));

/** Labels each site in `named`, at the first of eight positions that overlaps no other label or marker. */
function label(named) {
  const size = parseFloat(getComputedStyle(map.select("text").node()).fontSize);
  const taken = named.map(position).map(([x, y]) => [x - 8, y - 8, x + 8, y + 8]);
  const overlaps = (a) => taken.some((b) => a[0] < b[2] && b[0] < a[2] && a[1] < b[3] && b[1] < a[3]);
  dots.select("text").text("");
  dots.filter((i) => named.includes(i)).select("text").each(function (i) {
    const half = 0.3 * size * name(i).length, aside = 14 + half;
    const [x, y] = position(i);
    const choices = [[0, -14], [0, 14 + 0.7 * size], [aside, 0.35 * size], [-aside, 0.35 * size]];
    for (const across of [8 + half, -8 - half]) choices.push([across, -10], [across, 8 + 0.8 * size]);
    const box = ([dx, dy]) => [x + dx - half, y + dy - 0.8 * size, x + dx + half, y + dy + 0.2 * size];
    const [dx, dy] = choices.find((choice) => !overlaps(box(choice))) || choices[0];
    taken.push(box([dx, dy]));
    this.textContent = name(i);
    this.setAttribute("x", dx);
    this.setAttribute("y", dy);
  });
}

// --- the URL stores the selection ----------------------------------------------------------------------------------

function toHash() {
  const code = (i) => encodeURIComponent(data.sites[i].code);
  const users = Object.entries(state.users).map(([i, share]) => `${code(i)}:${share}`);
  return `#replicas=${state.replicas.map(code)}&leader=${code(state.leader)}&users=${users}&down=${state.down.map(code)}&protocol=${state.protocol}`;
}

function fromHash() {
  const given = new Map(location.hash.slice(1).split("&").map((pair) => pair.split("="))); // still encoded: a name may hold a comma
  const sites = (key) => (given.get(key) || "").split(",").map((code) => byCode.get(code)).filter((i) => i !== undefined);
  const replicas = sites("replicas");
  const pairs = (given.get("users") || "").split(",").map((pair) => pair.split(":"))
    .filter(([code, share]) => byCode.has(code) && share > 0).map(([code, share]) => [byCode.get(code), Number(share)]);
  if (!replicas.length || !pairs.length) return null;
  const [leader] = sites("leader");
  return { replicas, leader: replicas.includes(leader) ? leader : replicas[0], users: Object.fromEntries(pairs),
    down: sites("down"), protocol: given.get("protocol") === "epaxos" ? "epaxos" : "led" };
}

for (const input of document.querySelectorAll("#protocol input")) input.onchange = () => { state.protocol = input.value; state.leader = bestLeader(); show(); };
// On a phone the map is wider than the screen: scale and scroll it so that all replicas are in view.
const frame = map.node().parentNode;
if (frame.scrollWidth > frame.clientWidth) {
  const [west, east] = d3.extent(state.replicas, (i) => position(i)[0]);
  const labelRoom = 110;
  const scale = Math.min(frame.scrollWidth / width, (frame.clientWidth - labelRoom) / (east - west));
  map.style("width", `${scale * width}px`).style("--label", `${10 / scale}px`);
  frame.scrollLeft = (scale * (west + east) - frame.clientWidth) / 2;
}
window.onhashchange = () => { state = fromHash() || state; show(); };
show();

"use strict";
// The interactive map of `consensus-bench plan`. A site is identified by its index in `data.sites`.
// interactive_map.py supplies `data`:
//   sites     [{code, place, region, longitude, latitude}]; the zones of one `region` fail together
//   delay_ms  one-way delays, indexed by [from][to]; null if not measured
//   zone_ms   the round-trip time between two zones of a region
//   demand    {conflict, reads, read_by, leaderless_read_by, route, follower_reads, has_tie_breakers,
//             witnesses_serve, learners_forward}, as in `Demand`
//   users     {site: weight} of the client sites
//   choices   [{replicas, roles, leader, protocol, is_today}]: deployments, the advised one first; `is_today` marks the current one
//   ranked    for each row of the ranking, its index in `choices`
//   commands  {led, epaxos}: the user's command without its users and its placement
//   bounds    {least_voters, most_at_a_site} of a placement that `plan` accepts
//   quote     the quotation mark of the user's shell
//   coasts    coastlines, as rings of [longitude, latitude]
//   frame     the corners of the map
//   plane     {size, positions} of a diagram that replaces the map if no site has coordinates; otherwise null
/* global d3, data */
const indexes = data.sites.map((_, i) => i);
const regionOf = (site) => data.sites[site].region;
const sitesIn = (region) => indexes.filter((i) => regionOf(i) === region);
const byCode = new Map(data.sites.map((site, i) => [encodeURIComponent(site.code), i]));
// The selection: {replicas: [site], roles: {site: role}, leader: site, users: {site: weight}, down: [site], protocol}.
// A site appears in `replicas` once per replica. A role is "witness" or "learner". `protocol` is "led" (leader-based) or "epaxos".
// EPaxos ignores `leader` and `roles`, which are kept for a switch back. `leader` is null until one is needed.
let state = fromHash() || { users: { ...data.users }, down: [], ...structuredClone(data.choices[0]) };
/** The role of the replicas at `site`. EPaxos has only full voters. */
const roleOf = (site, choice = state) => (choice.protocol === "led" && choice.roles[site]) || "full";
const withRole = (sites, roles, choice = state) => sites.filter((site) => roles.includes(roleOf(site, choice)));
const VOTING = ["full", "witness"];
const SERVING = data.demand.witnesses_serve ? [...VOTING, "learner"] : ["full", "learner"];
const roleName = (role) => (role === "witness" && data.demand.has_tie_breakers ? "tie-breaker" : role);

// --- latency formulas, as in consensus_bench/planner/search.py -------------------------------------------------

const majority = (size) => Math.floor(size / 2) + 1;
const fastQuorum = (size) => { const f = Math.floor((size - 1) / 2); return size - Math.min(f, Math.floor((size - f + 1) / 2)); };
const oneWay = (a, b) => (a === b ? 0 : data.delay_ms[a][b] ?? Infinity);
const roundTrip = (a, b) => oneWay(a, b) + oneWay(b, a);

/** Time in ms until `at` has responses from the `quorum` nearest of the voters `up`, which may include itself. */
function quorumRound(up, at, quorum) {
  const itself = up.indexOf(at); // any other replica in the same region is in a different zone
  const rounds = up.map((r, k) => (r === at && k !== itself ? data.zone_ms : roundTrip(at, r))).sort((a, b) => a - b);
  return quorum <= rounds.length ? rounds[quorum - 1] : Infinity;
}

/** Of equally near replicas, a client takes the leader, and else the first by name. */
const nearest = (up, site, leader) => d3.sort(up, (r) => roundTrip(site, r), (r) => r !== leader, (r) => data.sites[r].code)[0];

/** The replicas that get equal shares of the writes of a client at `site`. `leader` is null for a leaderless protocol. */
function contacts({ voters, serving }, site, leader) {
  const { route, learners_forward } = data.demand;
  if (route === "leader" && leader !== null) return [leader];
  const forwarding = learners_forward && route !== "any" ? serving : serving.filter((r) => voters.includes(r));
  return route === "any" || !forwarding.length ? forwarding : [nearest(forwarding, site, leader)];
}

/** Returns {read, write, mean} in ms for a client at `site`. `size` counts the voters, including failed ones. */
function latency(cluster, leader, site) {
  if (cluster.voters.length < majority(cluster.size) || leader === undefined) return { read: Infinity, write: Infinity, mean: Infinity };
  const entries = contacts(cluster, site, leader);
  const each = entries.map((entry, k) => through(cluster, leader, site, entry, entries.indexOf(entry) < k));
  const [read, write] = ["read", "write"].map((kind) => d3.mean(each, (one) => one[kind]));
  return { read, write, mean: write === Infinity ? write : write + data.demand.reads * (read - write) };
}

/** Returns {read, write} in ms by way of a replica at `entry`. A region's clients and leader are in the zone of its first replica. */
function through({ voters, serving, size }, leader, site, entry, inOtherZone) {
  const led = leader !== null;
  const toOrFrom = (other) => (inOtherZone && other === entry ? data.zone_ms : roundTrip(other, entry));
  const { conflict, route, follower_reads } = data.demand;
  const read_by = led ? data.demand.read_by : data.demand.leaderless_read_by;
  const byMajority = quorumRound(voters, entry, majority(size));
  const toEntry = toOrFrom(site), relayed = toEntry + (led ? toOrFrom(leader) : 0);
  const trip = led && route === "direct" ? oneWay(site, entry) + oneWay(entry, leader) + oneWay(leader, site) : relayed;
  // Without a fast quorum, every EPaxos command takes the slow path: two round trips to a majority.
  const leaderless = voters.length < fastQuorum(size) ? 2 * byMajority : quorumRound(voters, entry, fastQuorum(size)) + conflict * byMajority;
  const commit = led ? quorumRound(voters, leader, majority(size)) : leaderless;
  const write = trip + commit;
  const lease = follower_reads || !voters.includes(entry) ? relayed : trip; // a learner serves its reads itself
  const read = { quorum: toEntry + byMajority, local: roundTrip(site, nearest(serving, site)), lease, index: lease + commit }[read_by] ?? write;
  return { read, write };
}

/** Returns {latencies: {site: latency}, mean, worst: [site, ms], leader} for a deployment whose regions `down` have failed. */
function evaluate(down, choice = state) {
  const up = choice.replicas.filter((r) => !down.includes(r));
  const cluster = { voters: withRole(up, VOTING, choice), serving: withRole(up, SERVING, choice), size: withRole(choice.replicas, VOTING, choice).length };
  const withLeader = (leader) => {
    const latencies = new Map(Object.keys(state.users).map((u) => [Number(u), latency(cluster, leader, Number(u))]));
    let total = 0, shares = 0, worst = [null, -1];
    for (const [site, { mean }] of latencies) {
      total += state.users[site] * mean; shares += state.users[site];
      if (mean > worst[1]) worst = [site, mean];
    }
    return { latencies, mean: total / shares, worst, leader };
  };
  const full = withRole(up, ["full"], choice);
  const leaders = choice.protocol === "epaxos" ? [null] : full.includes(choice.leader) ? [choice.leader] : full.length ? full : [undefined];
  return leaders.map(withLeader).reduce((best, each) => (each.mean < best.mean ? each : best));
}

// --- the page ------------------------------------------------------------------------------------------------------

const placeOf = (i) => data.sites[i].place;
const fullName = (i) => `${placeOf(i)} (${data.sites[i].code})`;
const ms = (value) => (Number.isFinite(value) ? value.toFixed(1) : "no majority");
const kinds = data.demand.reads > 0 && data.demand.reads < 1 ? ["read", "write"] : [];
const isPlaced = (i) => data.sites[i].longitude !== null;
// Sites without coordinates are drawn in rows below the map.
const unplaced = data.plane ? [] : indexes.filter((i) => !isPlaced(i));
const map = d3.select("#map").classed("world", !data.plane);
const projection = d3.geoEquirectangular();
const point = (i) => [data.sites[i].longitude, data.sites[i].latitude];
const STEP = 13; // the distance between the markers of one region
const NEIGHBOURS = 3; // how many unused regions every view offers, so that a replica can be moved
const PIN_INSET = 12; // from a pin to the edge of the map
const PIN_GAP = 44; // from a pin to any other marker
const MAX_MISS = 20; // the farthest that a click may be from a marker
const NEARBY = 60; // markers that are closer keep their compass directions,
const LEAST_LEAD = 4; // by at least this much
let width, height, positions;
let layout; // {spots, room}: since the last `fit`, where the sites are, and the `reach` for which each has room
let pins; // for each site that lies beyond the view and is shown at its edge, its direction in degrees
const position = (i) => positions[i];
const inView = (i) => position(i).every((at, axis) => at >= 0 && at <= [width, height][axis]);
// D3 fills the area to the right of a ring. A ring that covers over half the globe is wound the wrong way, so reverse it.
const land = (data.plane ? [] : data.coasts).map((ring) => ({ type: "Polygon", coordinates: [ring] }))
  .map((polygon) => (d3.geoArea(polygon) > 2 * Math.PI ? (polygon.coordinates[0].reverse(), polygon) : polygon));
const coasts = map.append("g").selectAll("path").data(land).join("path").attr("class", "land");
const routes = map.append("g");
const dots = map.append("g").selectAll("g").data(indexes).join("g")
  .attr("role", "button").attr("tabindex", 0).attr("data-site", (i) => data.sites[i].code)
  .attr("transform", "translate(0,0)")
  .on("keydown", (event, i) => { if (event.key === "Enter" || event.key === " ") { event.preventDefault(); click(i); } });
dots.append("circle").attr("class", "touch").attr("r", 13);
dots.append("g").attr("class", "markers");
dots.append("rect").attr("class", "users").attr("y", -11).attr("height", 22).attr("rx", 11);
dots.append("text");
dots.attr("aria-label", fullName);
const tooltip = map.append("title");

const userSites = () => Object.keys(state.users).map(Number);
const count = (i) => state.replicas.filter((r) => r === i).length;
/** Half the width of a site's row of markers. */
const reach = (i) => 8 + (STEP * Math.max(count(i) - 1, 0)) / 2;

/** Fits the map to the screen and to the chosen view. One unit is one pixel, so markers and labels keep their size. */
function fit() {
  if (data.plane) return void ([width, height] = data.plane.size);
  layout = null;
  const view = document.querySelector("#view input:checked").value;
  const used = [...state.replicas, ...(view === "users" ? userSites() : [])].filter(isPlaced);
  const whole = view === "world" || !used.length;
  const corners = whole ? data.frame.coordinates : used.map(point);
  const [south, north] = d3.extent(corners, ([, latitude]) => latitude);
  // The view leaves out the widest range of longitudes without a site, so it may be centred on the Pacific.
  const longitudes = d3.sort(corners.map(([longitude]) => longitude));
  const ranges = longitudes.map((start, k) => [start, k ? longitudes[k - 1] + 360 : longitudes.at(-1)]);
  const [west, east] = whole ? ranges[0] : d3.least(ranges, ([start, end]) => end - start);
  width = map.node().parentNode.clientWidth;
  const margin = whole ? 4 : Math.min(42, width / 11), mostPerDegree = 22;
  const mapHeight = Math.round(Math.min(470, Math.max(width * 0.55, 260)));
  const perDegree = Math.min((width - 2 * margin) / (east - west), (mapHeight - 2 * margin) / (north - south), mostPerDegree);
  projection.scale((perDegree * 180) / Math.PI).rotate([-(west + east) / 2, 0]).center([0, (south + north) / 2])
    .translate([width / 2, mapHeight / 2]).clipExtent([[0, 0], [width, mapHeight]]);
  coasts.attr("d", d3.geoPath(projection));
  height = mapHeight + 60 * Math.ceil(unplaced.length / perRow());
}
const perRow = () => Math.max(Math.floor(width / 110), 1);

/** Positions the sites. They move only to make room for a new marker, and never the one that was `clicked`. */
function place(named, clicked) {
  if (data.plane) return void ({ positions } = data.plane);
  const mapHeight = projection.clipExtent()[1][1];
  const home = indexes.map((i) => {
    const number = unplaced.indexOf(i);
    if (number >= 0) return [(((number % perRow()) + 0.5) * width) / perRow(), mapHeight + 60 * Math.floor(number / perRow()) + 36];
    const [x, y] = projection(point(i));
    return [x + i / 1000, y > mapHeight ? y + height : y]; // sites in one city must differ, and none may show below the map
  });
  layout ??= { spots: structuredClone(home), room: new Map() };
  if (named.some((i) => reach(i) > (layout.room.get(i) ?? 0))) spread(layout.spots, home, named, clicked);
  for (const i of named) layout.room.set(i, reach(i));
  positions = structuredClone(layout.spots);
}

/** Pushes the `named` sites apart until their markers do not overlap. Neighbours keep their compass directions. */
function spread(spots, home, named, clicked) {
  const apart = (points, a, b) => [0, 1].map((axis) => points[a][axis] - points[b][axis]);
  const firmness = (i) => (i === clicked ? 2 : named.includes(i) ? 1 : 0);
  const separate = (a, b, axis, by) => {
    const share = (1 - Math.sign(firmness(a) - firmness(b))) / 2; // the less firm one gives way
    spots[a][axis] += share * by;
    spots[b][axis] -= (1 - share) * by;
  };
  const pairs = (sites) => d3.cross(sites, sites).filter(([a, b]) => a < b);
  const isNear = ([a, b]) => Math.hypot(...apart(home, a, b)) < NEARBY;
  const neighbours = pairs(indexes.filter((i) => named.some((other) => isNear([i, other])))).filter(isNear);
  for (let round = 0; round < 60; round++) {
    for (const [a, b] of round < 40 ? pairs(named) : []) { // the last rounds only restore the directions
      const offset = apart(spots, a, b), length = Math.hypot(...offset) || 1;
      for (const axis of [0, 1]) separate(a, b, axis, (Math.max(reach(a) + reach(b) + 8 - length, 0) * offset[axis]) / length);
    }
    for (const [[a, b], axis] of d3.cross(neighbours, [0, 1])) {
      const wanted = apart(home, a, b)[axis], side = Math.sign(wanted);
      separate(a, b, axis, side * Math.max(Math.min(Math.abs(wanted), LEAST_LEAD) - side * apart(spots, a, b)[axis], 0));
    }
  }
}

/** Pins the nearest unused regions beyond the view to its edge, each in its direction, until the view has `NEIGHBOURS`. */
function pinNeighbours(named) {
  pins = new Map();
  if (data.plane) return;
  const centre = projection.translate();
  const offset = (i) => projection(point(i)).map((at, axis) => at - centre[axis]);
  const unused = indexes.filter((i) => !named.includes(i));
  for (const i of d3.sort(unused.filter((each) => !inView(each)), (each) => Math.hypot(...offset(each)))) {
    if (unused.filter(inView).length >= NEIGHBOURS) return;
    const share = d3.min(offset(i), (length, axis) => (centre[axis] - PIN_INSET) / Math.abs(length));
    const [dx, dy] = offset(i).map((length) => share * length);
    const [x, y] = [centre[0] + dx, centre[1] + dy];
    if (indexes.filter(inView).map(position).some((other) => Math.hypot(other[0] - x, other[1] - y) < PIN_GAP)) continue;
    positions[i] = [x, y];
    pins.set(i, (180 * Math.atan2(dy, dx)) / Math.PI);
  }
}

const circle = (r) => `M${-r},0a${r},${r} 0 1,0 ${2 * r},0a${r},${r} 0 1,0 ${-2 * r},0`;
const ARROW = "M7,0L-5,5L-2,0L-5,-5Z";
const SHAPES = { none: circle(3.5), full: circle(7), leader: circle(7), witness: "M0,-8L7.5,6H-7.5Z", learner: "M-6,-6H6V6H-6Z" };

function drawMap(leader, serving, clicked) {
  const named = indexes.filter((i) => !isPlaced(i) || count(i) || i in state.users);
  place(named, clicked);
  pinNeighbours(named);
  map.attr("viewBox", `0 0 ${width} ${height}`);
  dots.attr("transform", (i) => `translate(${position(i)})`).attr("display", (i) => (inView(i) ? null : "none"))
    .classed("site", true).classed("unused", (i) => !named.includes(i))
    .classed("has-users", (i) => i in state.users).classed("down", (i) => state.down.includes(i));
  dots.select(".touch").attr("r", (i) => reach(i) + 5);
  dots.select(".users").attr("x", (i) => -reach(i) - 3).attr("width", (i) => 2 * reach(i) + 6);
  dots.select(".markers").selectAll("path")
    .data((i) => (count(i) ? d3.range(count(i)).map((k) => (i === leader && !k ? "leader" : roleOf(i))) : ["none"])).join("path")
    .attr("class", (role) => `dot ${role}`).attr("d", (role) => SHAPES[role])
    .attr("transform", (_, k, row) => `translate(${STEP * (k - (row.length - 1) / 2)},0)`);
  const pinned = dots.classed("pinned", (i) => pins.has(i)).filter(".pinned");
  pinned.select(".markers").each(function (i) { d3.select(this.firstChild).attr("d", ARROW).attr("transform", `rotate(${pins.get(i)})`); });
  const focused = document.activeElement;
  dots.filter((i) => named.includes(i)).raise(); // above the unused regions
  focused.focus({ preventScroll: true });
  label(named.filter(inView));
  const cluster = { serving, voters: withRole(serving, VOTING) };
  const readsLocally = data.demand.reads > 0 && data.demand.read_by === "local" && serving.length > 0;
  const contacted = (u) => new Set([...contacts(cluster, u, leader ?? null), ...(readsLocally ? [nearest(serving, u)] : [])]);
  const links = userSites().flatMap((u) => [...contacted(u)].map((r) => [u, r]));
  routes.selectAll("path").data(links.filter(([u, r]) => u !== r)).join("path").attr("class", "route").attr("d", ([u, r]) => {
    const [[x1, y1], [x2, y2]] = [position(u), position(r)];
    return `M${x1},${y1}Q${(x1 + x2) / 2},${(y1 + y2) / 2 - Math.min(30, Math.abs(x2 - x1) / 4)} ${x2},${y2}`;
  });
}

/** The site whose marker is nearest to the pointer, or undefined if none is near. */
function siteAt(event) {
  const [x, y] = d3.pointer(event, map.node());
  const distance = (i) => Math.hypot(Math.max(Math.abs(x - position(i)[0]) - (reach(i) - 8), 0), y - position(i)[1]);
  return d3.least(indexes.filter((i) => inView(i) && distance(i) <= MAX_MISS), distance);
}

function pointAt(site) {
  dots.classed("near", (i) => i === site);
  tooltip.text(site === undefined ? "" : fullName(site));
}

map.on("pointermove", (event) => pointAt(siteAt(event))).on("pointerleave", () => pointAt(undefined));
map.on("click", (event) => {
  const site = event.target.matches(".site") ? d3.select(event.target).datum() : siteAt(event); // a screen reader names it
  if (site !== undefined) click(site);
});

const byName = d3.select("#region");
byName.selectAll("option").data(d3.sort(indexes, fullName)).join("option").attr("value", (i) => data.sites[i].code).text(fullName);
d3.select("#apply").on("click", () => click(byName.select(":checked").datum()));

/** Names two sites without a round-trip time, one of `sites` and one of `others`, or returns "". */
function missingRoundTrip(sites, others) {
  const pair = d3.cross(sites, others).find(([a, b]) => roundTrip(a, b) === Infinity);
  return pair ? `The topology has no round-trip time between ${placeOf(pair[0])} and ${placeOf(pair[1])}.` : "";
}

/** Applies the chosen action to a site, if the topology allows it. */
function click(i) {
  const act = document.querySelector("#act input:checked").value;
  const adds = act === "another" || (act === "replica" && !count(i));
  const missing = missingRoundTrip([i], adds ? [...state.replicas, ...userSites()] : act === "users" ? state.replicas : []);
  if (missing) {
    document.querySelector("#summary").textContent = missing;
    return;
  }
  if (adds) state.replicas.push(i);
  else if (act === "replica" && state.replicas.length > 1) state.replicas.splice(state.replicas.lastIndexOf(i), 1);
  if (act === "role" && count(i)) state.roles[i] = { full: "witness", witness: "learner" }[state.roles[i] || "full"];
  if (act === "leader" && count(i)) state.leader = i;
  if (act === "leader" || !count(i)) delete state.roles[i];
  if (act === "down" && state.down.includes(i)) state.down = state.down.filter((each) => regionOf(each) !== regionOf(i));
  else if (act === "down") state.down = [...state.down, ...sitesIn(regionOf(i))];
  if (act === "users" && i in state.users && Object.keys(state.users).length > 1) delete state.users[i];
  else if (act === "users") state.users[i] = state.users[i] || 1;
  if (!count(state.leader)) state.leader = null;
  if (pins.has(i) || !inView(i)) fit();
  show(i);
}

const bestLeader = () => evaluate([], { ...state, leader: null }).leader ?? state.replicas[0];

function select(choice, users) {
  state = { ...structuredClone(choice), users: { ...users }, down: [] };
  refit();
}

function typeShare(input, site) {
  const isValid = input.valueAsNumber > 0;
  input.setCustomValidity(isValid ? "" : "A share must be above 0.");
  d3.select("#bad-share").property("hidden", isValid)
    .text(`A share must be a number above 0. ${placeOf(site)} still counts with ${state.users[site]}.`);
  if (!isValid) return;
  state.users[site] = input.valueAsNumber;
  show();
}

function leaveShare(input, site) {
  input.value = state.users[site];
  typeShare(input, site);
}

function show(clicked) {
  if (state.protocol === "led" && !withRole(state.replicas, ["full"]).includes(state.leader)) state.leader = bestLeader();
  const now = evaluate(state.down);
  const up = state.replicas.filter((r) => !state.down.includes(r));
  const [votersUp, voters] = [up, state.replicas].map((sites) => withRole(sites, VOTING).length);
  const [worst, longest] = now.worst;
  document.querySelector("#summary").textContent = Number.isFinite(now.mean)
    ? `Mean latency: ${ms(now.mean)} ms. Slowest site: ${placeOf(worst)}, ${ms(longest)} ms. ${state.replicas.length} replicas, ` +
      (up.length < state.replicas.length ? `${state.replicas.length - up.length} down, ` : "") +
      (now.leader === null ? "no leader." : `leader in ${placeOf(now.leader)}.`)
    : votersUp >= majority(voters) ? "No replica that is up can lead: the cluster is unavailable."
      : `${votersUp} of ${voters} voters ${votersUp === 1 ? "is" : "are"} up: the cluster has no majority and is unavailable.`;
  drawMap(now.leader, withRole(up, SERVING), clicked);

  const rows = d3.select("#users tbody").selectAll("tr").data([...now.latencies], ([site]) => site).join((enter) => {
    const row = enter.append("tr").attr("data-site", ([site]) => data.sites[site].code);
    row.append("td").text(([site]) => placeOf(site));
    row.append("td").attr("class", "n").append("input").attr("type", "number").attr("min", 0).attr("step", "any")
      .attr("aria-label", ([site]) => `share of ${placeOf(site)}`)
      .on("input", (event, [site]) => typeShare(event.target, site))
      .on("blur", (event, [site]) => event.target.validity.valid || leaveShare(event.target, site));
    for (const kind of ["latency", ...kinds]) row.append("td").attr("class", `n ${kind}`);
    row.append("td").attr("class", "bar").append("div");
    return row;
  });
  rows.select("input:not(:focus)").property("value", ([site]) => state.users[site]);
  rows.select(".latency").text(([, each]) => ms(each.mean));
  for (const kind of kinds) rows.select(`.${kind}`).text(([, each]) => ms(each[kind]));
  rows.select(".bar div").style("width", ([, { mean }]) => `${Number.isFinite(mean) && longest > 0 ? (100 * mean) / longest : 0}%`);

  const losses = [...new Set(state.replicas.map(regionOf))].map((region) => [region, evaluate([...state.down, ...sitesIn(region)])]);
  const lost = d3.select("#losses tbody").selectAll("tr").data(losses).join("tr");
  lost.selectAll("td").data(([region, after]) => [region, ms(after.mean),
    Number.isFinite(after.mean) ? `${placeOf(after.worst[0])} ${ms(after.worst[1])}` : ""]).join("td")
    .attr("class", (_, column) => (column ? "n" : null)).text((text) => text);
  const choiceRows = d3.select("#choices tbody").selectAll("tr").data(data.choices).join((enter) => {
    const row = enter.append("tr");
    row.append("td").append("button").on("click", (_, choice) => select(choice, state.users));
    for (const kind of ["n", "n", "n"]) row.append("td").attr("class", kind);
    return row;
  });
  choiceRows.attr("aria-current", (choice) => (same(choice, state) ? "true" : null));
  choiceRows.select("button").text(describe);
  choiceRows.selectAll("td.n").data((choice) => { const each = evaluate([], choice); return [each.mean, each.worst[1], afterLoss(choice)]; }).text(ms);

  for (const input of document.querySelectorAll("#protocol input")) input.checked = input.value === state.protocol;
  showView();
  history.replaceState(null, "", toHash());
}

const members = (choice) => `${choice.replicas.map((r) => r + roleOf(r, choice)).sort()}`;
const same = (a, b) => a.protocol === b.protocol && members(a) === members(b) && (a.protocol === "epaxos" || a.leader === b.leader);

// --- the advice, settings and figures of the selection -------------------------------------------------------------

const slots = ["#answer", "#opening", "#figures"].map((selector) => document.querySelector(selector));
/** For each of `data.choices`, the nodes of each slot. The page arrives with those of the first. */
const views = [slots, ...[...document.querySelectorAll("template")].map((each) => [...each.content.children])]
  .map((parts) => parts.map((part) => [...part.childNodes]));
let shownView = views[0];

const rankingRows = d3.selectAll("#ranking tbody tr").datum((_, k) => data.ranked[Math.floor(k / 2)]) // a name, then its figures
  .attr("data-choice", (number) => number).on("click", (_, number) => select(data.choices[number], data.users));
rankingRows.select("th").each(function () {
  const text = this.textContent;
  d3.select(this).text("").append("button").text(text);
});

/** Shows what `plan` computed for exactly this placement and these users, and nothing that it computed for others. */
function showView() {
  const hasGivenUsers = JSON.stringify(state.users) === JSON.stringify(data.users);
  const number = hasGivenUsers ? data.choices.findIndex((choice) => same(choice, state)) : -1;
  const view = views[number] ?? editedView(hasGivenUsers);
  if (view !== shownView) {
    slots[0].style.minHeight = `${slots[0].offsetHeight}px`; // a shorter text would move the map from under the pointer
    slots.forEach((slot, k) => slot.replaceChildren(...view[k]));
    shownView = view;
  }
  rankingRows.attr("aria-current", (each) => (hasGivenUsers && same(data.choices[each], state) ? "true" : null));
  d3.select("#other-users").property("hidden", hasGivenUsers);

  const refused = refusal();
  d3.select("#command").property("hidden", number === 0);
  d3.select("#command .result").text(refused || "To plan this placement in full:");
  d3.selectAll("#command :not(.result, span)").property("hidden", Boolean(refused));
  document.querySelector("#command pre")
    .replaceChildren(...command().split(/( )/).map((word) => (word === " " ? word : d3.create("span").text(word).node())));
}

function editedView(hasGivenUsers) {
  const headline = d3.create("p").attr("class", "result")
    .text(`Edited: ${describe({ ...state, is_today: false })}${hasGivenUsers ? "" : ", with other users"}.`);
  const text = d3.create("p").text("The map gives its network latency. Its settings and simulations need another run of plan.");
  return [[headline.node(), text.node()], [], []];
}

/** Quotes a word as consensus_bench/files/shell.py does. */
function quoted(word) {
  if (data.quote === "'") return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'"'"'`)}'`;
  return /^[\w+=:./-]+$/.test(word) ? word : `"${word.replaceAll('"', '""')}"`;
}

/** Says why `plan --sites` would refuse the selection, as given_sites.py does, or returns "". */
function refusal() {
  const { least_voters, most_at_a_site } = data.bounds;
  const [voters, full] = [VOTING, ["full"]].map((roles) => withRole(state.replicas, roles).length);
  if (voters < least_voters) return `plan needs at least ${least_voters} voters.`;
  if (full < majority(voters)) return `plan needs the ${roleName("witness")}s to be a minority of the voters.`;
  if (d3.max(state.replicas, count) > most_at_a_site) return `plan places at most ${most_at_a_site} replicas in a region.`;
  return missingRoundTrip(state.replicas, [...state.replicas, ...userSites()]);
}

/** The command that plans the selection. It has a folder of its own, so that it leaves this page as it is. */
function command() {
  const code = (i) => data.sites[i].code;
  const sites = [...new Set(state.replicas)];
  const isLed = state.protocol === "led";
  const flags = {
    users: userSites().map((i) => `${code(i)}=${state.users[i]}`).join(","),
    sites: sites.map((i) => code(i) + (count(i) > 1 ? `:${count(i)}` : "")).join(","),
    leader: isLed && code(state.leader),
    witnesses: withRole(sites, ["witness"]).map(code).join(","),
    learners: withRole(sites, ["learner"]).map(code).join(","),
    protocols: !isLed && "epaxos",
  };
  const words = Object.entries(flags).filter(([, value]) => value).map(([flag, value]) => `--${flag} ${quoted(value)}`);
  return [data.commands[state.protocol], ...words].join(" ").trim();
}

/** Describes a deployment, as in "Frankfurt (leader), London ×2, Zurich (witness)". */
function describe({ replicas, roles, leader, protocol, is_today }) {
  const regions = [...new Set(replicas)].sort((a, b) => (b === leader) - (a === leader));
  return regions.map((r) => {
    const there = replicas.filter((each) => each === r).length, role = protocol === "led" && (roleName(roles[r]) || (r === leader && "leader"));
    return placeOf(r) + (there > 1 ? ` ×${there}` : "") + (role ? ` (${role})` : "");
  }).join(", ") + (protocol === "led" ? "" : " (EPaxos)") + (is_today ? ": today" : "");
}

/** Mean latency after the worst single region failure. */
const afterLoss = (choice) => Math.max(...new Set(choice.replicas.map((r) => evaluate(sitesIn(regionOf(r)), choice).mean)));

/**
 * Labels each site in `named`, at the first of eight positions that is in view and overlaps no other label or marker.
 * The unused sites in view follow, if one of the first four is so far from other dots that it cannot be theirs.
 */
function label(named) {
  const unused = indexes.filter((i) => inView(i) && !named.includes(i));
  const size = parseFloat(getComputedStyle(map.select("text").node()).fontSize);
  const around = (i, across, up) => { const [x, y] = position(i); return [x - across, y - up, x + across, y + up]; };
  const taken = named.map((i) => around(i, reach(i), 8));
  const outside = (a) => a[0] < 0 || a[1] < 0 || a[2] > width || a[3] > height;
  const overlaps = (a, others) => [...taken, ...others].some((b) => a[0] < b[2] && b[0] < a[2] && a[1] < b[3] && b[1] < a[3]);
  dots.select("text").text("");
  const write = (i) => {
    const gap = unused.includes(i) ? 8 : 14;
    const half = 0.3 * size * placeOf(i).length, aside = reach(i) + gap - 8 + half;
    const [x, y] = position(i);
    const inward = Math.max(half + 1 - x, 0) + Math.min(width - half - 1 - x, 0); // near an edge of the map
    const choices = [[inward, -gap], [inward, gap + 0.7 * size], [aside, 0.35 * size], [-aside, 0.35 * size]];
    for (const across of unused.includes(i) ? [] : [reach(i) + half, -reach(i) - half]) choices.push([across, -10], [across, 8 + 0.8 * size]);
    const box = ([dx, dy]) => [x + dx - half, y + dy - 0.8 * size, x + dx + half, y + dy + 0.2 * size];
    const visible = choices.filter((choice) => !outside(box(choice)));
    const rivals = unused.includes(i) ? [...named, ...unused].filter((each) => each !== i).map((each) => around(each, 13, 13)) : [];
    const free = visible.find((choice) => !overlaps(box(choice), rivals));
    if (!free && unused.includes(i)) return;
    const [dx, dy] = free || visible[0] || choices[0];
    taken.push(box([dx, dy]));
    dots.filter((each) => each === i).select("text").text(placeOf(i)).attr("x", dx).attr("y", dy);
  };
  named.forEach(write);
  unused.forEach(write);
}

// --- the URL stores the selection ----------------------------------------------------------------------------------

function toHash() {
  const code = (i) => encodeURIComponent(data.sites[i].code);
  const users = Object.entries(state.users).map(([i, share]) => `${code(i)}:${share}`);
  const roles = ["witness", "learner"].map((role) => [role, indexes.filter((i) => state.roles[i] === role)])
    .map(([role, sites]) => (sites.length ? `&${role}=${sites.map(code)}` : "")).join("");
  return `#replicas=${state.replicas.map(code)}${roles}&leader=${state.leader === null ? "" : code(state.leader)}&users=${users}&down=${state.down.map(code)}&protocol=${state.protocol}`;
}

function fromHash() {
  const given = new Map(location.hash.slice(1).split("&").map((pair) => pair.split("="))); // still encoded: a name may hold a comma
  const sites = (key) => (given.get(key) || "").split(",").map((code) => byCode.get(code)).filter((i) => i !== undefined);
  const replicas = sites("replicas");
  const pairs = (given.get("users") || "").split(",").map((pair) => pair.split(":"))
    .filter(([code, share]) => byCode.has(code) && share > 0).map(([code, share]) => [byCode.get(code), Number(share)]);
  if (!replicas.length || !pairs.length) return null;
  const [leader] = sites("leader");
  const roles = Object.fromEntries(["witness", "learner"].flatMap((role) => sites(role).map((i) => [i, role])));
  return { replicas, roles, leader: replicas.includes(leader) ? leader : null, users: Object.fromEntries(pairs),
    down: sites("down"), protocol: given.get("protocol") === "epaxos" ? "epaxos" : "led" };
}

for (const input of document.querySelectorAll("#protocol input")) input.onchange = () => { state.protocol = input.value; show(); };
function refit() {
  fit();
  show();
}

for (const input of document.querySelectorAll("#view input")) input.onchange = refit;
// On a phone, distant users would shrink the replicas to one spot.
if (!data.plane && matchMedia("(max-width: 40rem)").matches) document.querySelector("#view [value=replicas]").checked = true;
window.onresize = () => { slots[0].style.minHeight = ""; refit(); };
window.onhashchange = () => { state = fromHash() || state; refit(); };
refit();

// The console's page. Each view is a function that fills the page and returns how it ends. Text of users is only ever set as text.

const view = document.querySelector("#view");
const cluster = document.querySelector("#cluster");
const REFRESH_MS = 2000;
const ROWS_MAX = 500;
/** What comes in the first moments was there before. */
const SETTLED_MS = 1500;

/** Make an element: attributes, then children that are elements or text. */
function make(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else if (value !== undefined && value !== false) element.setAttribute(key, value === true ? "" : value);
  }
  element.append(...children);
  return element;
}

const count = (number) => number.toLocaleString("en");
const many = (number, one, more) => `${count(number)} ${number === 1 ? one : more}`;

/** Parse JSON; an integer that a Number would round (offsets have 64 bits) becomes a BigInt. */
function parse(text) {
  return JSON.parse(text, (_key, value, context) =>
    typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source) ? BigInt(context.source) : value);
}

async function ask(path) {
  const answer = await fetch(path);
  const body = parse(await answer.text());
  if (!answer.ok) throw Object.assign(new Error(body.error ?? answer.statusText), { missing: answer.status === 404 });
  return body;
}

/** Set a text that screen readers announce. They announce it again if it is set again, so only a new one is set. */
function tell(place, text) {
  if (place.textContent !== text) place.textContent = text;
}

/** Replace what is in a place. A link that has the focus keeps it, so that a refresh does not disturb the keyboard. */
function refill(place, content) {
  if (place.firstElementChild?.isEqualNode(content)) return;
  const links = () => [...place.querySelectorAll("a")];
  const index = links().indexOf(document.activeElement);
  const address = links()[index]?.href;
  place.replaceChildren(content);
  if (!address) return;
  const same = links()[index]?.href === address ? links()[index] : links().find((link) => link.href === address);
  same?.focus({ preventScroll: true });
}

function sheet(headings, rows, empty) {
  if (!rows.length) return make("div", { class: "sheet" }, make("div", { class: "empty" }, ...empty));
  const head = headings.map(([text, kind]) => make("th", { class: kind, scope: "col" }, text));
  return make("div", { class: "sheet" },
    make("table", {}, make("thead", {}, make("tr", {}, ...head)), make("tbody", {}, ...rows)));
}

/**
 * Run `fill` now and every two seconds, until the returned function is called. A failure is shown and tried again: in
 * `place` if the cluster has no such thing, else beside the name of the cluster.
 */
function refreshed(fill, place) {
  let timer;
  let ended = false;
  async function turn() {
    try {
      await fill();
      cluster.classList.remove("lost");
    } catch (error) {
      if (ended) return;
      if (error.missing && place) refill(place, sheet([], [], [error.message]));
      else {
        cluster.classList.add("lost");
        tell(cluster, `No response: ${error.message}`);
      }
    }
    if (!ended) timer = setTimeout(turn, REFRESH_MS);
  }
  turn();
  return () => { ended = true; clearTimeout(timer); };
}

async function tellCluster() {
  const { id, brokers } = await ask("/api/cluster");
  tell(cluster, `${many(brokers, "broker", "brokers")}, cluster ${id}`);
}

function topics() {
  const search = make("input", { type: "search", placeholder: "Find a topic", "aria-label": "Find a topic", oninput: show });
  const place = make("div");
  let found = [];
  let before = new Map();
  view.replaceChildren(make("h1", {}, "Topics"), make("p", { class: "note" }, "Counts update as records arrive."),
    make("div", { class: "bar" }, search), place);

  function show() {
    const wanted = search.value.toLowerCase();
    const rows = found.filter((topic) => topic.name.toLowerCase().includes(wanted)).map((topic) => make("tr", {},
      make("td", {}, make("a", { href: `#/topics/${encodeURIComponent(topic.name)}` }, topic.name)),
      make("td", { class: "number" }, count(topic.records)),
      make("td", { class: topic.rate ? "number flows" : "number" }, topic.rate ? `${count(topic.rate)}/s` : ""),
      make("td", { class: "number" }, count(topic.partitions))));
    const empty = found.length ? ["No matching topics."]
      : ["No topics yet.", make("code", {}, "ottla topic create orders")];
    refill(place, sheet([["Topic"], ["Records", "number"], ["Arriving", "number"], ["Partitions", "number"]], rows, empty));
  }

  return refreshed(async () => {
    await tellCluster();
    const listed = await ask("/api/topics");
    const now = performance.now();
    found = listed.map((topic) => {
      const last = before.get(topic.name);
      const rate = last ? Math.round(Number(BigInt(topic.written) - BigInt(last.written)) * 1000 / (now - last.at)) : 0;
      return { ...topic, rate: Math.max(0, rate) };
    });
    before = new Map(listed.map((topic) => [topic.name, { written: topic.written, at: now }]));
    show();
  });
}

/** A key, or a value with the record's headers, as a cell. A long text has a button that opens it. */
function cell(name, shown, headers = []) {
  const notes = headers.map(([key, value]) => make("div", { class: "header" }, `${key}: ${value?.text ?? "null"}`));
  if (!shown?.text) return make("td", { "data-name": name }, make("span", { class: "null" }, shown ? "empty" : "null"), ...notes);
  const long = shown.text.length > 180 || shown.text.split("\n", 3).length > 2;
  const text = shown.text + (shown.cut ? ` … (${count(shown.size)} bytes)` : "");
  const data = make("div", { class: long ? "data short" : "data", title: `${shown.form}, ${many(shown.size, "byte", "bytes")}` }, text);
  const open = make("button", { type: "button", class: "more", "aria-expanded": "false", onclick: () => {
    const short = data.classList.toggle("short");
    open.setAttribute("aria-expanded", String(!short));
    open.textContent = short ? "Show all" : "Show less";
  } }, "Show all");
  return make("td", { "data-name": name }, data, ...(long ? [open] : []), ...notes);
}

function topic(name) {
  const search = make("input", { type: "search", placeholder: "Filter records", "aria-label": "Filter records", oninput: filter });
  const pause = make("button", { type: "button", onclick: toggle }, "Pause");
  const state = make("p", { class: "note live", role: "status" }, "Waiting for records");
  const body = make("tbody");
  const heads = [["Time", "number"], ["Partition", "number"], ["Offset", "number"], ["Key"], ["Value"]]
    .map(([text, kind]) => make("th", { class: kind, scope: "col" }, text));
  view.replaceChildren(make("h1", {}, name), state, make("div", { class: "bar" }, search, pause),
    make("div", { class: "sheet" }, make("table", { class: "records" }, make("thead", {}, make("tr", {}, ...heads)), body)));
  const opened = performance.now();
  let source;

  /** Records that were on the page before the present connection, which begins with the newest ones once more. */
  let before = new Set();
  const identity = (record) => `${record.partition} ${record.offset} ${record.timestamp}`;

  /** Search what a record holds, not the button of a long one. */
  function matches(row) {
    const wanted = search.value.toLowerCase();
    return [...row.querySelectorAll(".data, .header, .null")].some((part) => part.textContent.toLowerCase().includes(wanted));
  }
  function filter() { for (const row of body.rows) row.hidden = !matches(row); }

  function add({ records: sent, left_out: leftOut, leaderless }) {
    const records = sent.filter((record) => !before.has(identity(record)));
    const fresh = performance.now() - opened > SETTLED_MS;
    const rows = records.map((record) => make("tr", { class: fresh ? "new" : undefined, "data-record": identity(record) },
      make("td", { class: "number" }, new Date(Number(record.timestamp)).toLocaleTimeString()),
      make("td", { class: "number", "data-name": "Partition" }, String(record.partition)),
      make("td", { class: "number", "data-name": "Offset" }, count(record.offset)),
      cell("Key", record.key), cell("Value", record.value, record.headers)));
    for (const row of rows) row.hidden = !matches(row);
    body.prepend(...rows.reverse());
    while (body.rows.length > ROWS_MAX) body.lastElementChild.remove();
    if (leaderless.length) tell(state, `Cannot read ${leaderless.length === 1 ? "partition" : "partitions"} ${leaderless.join(", ")}: no leader`);
    else if (records.length) tell(state, leftOut ? `Records arrive too fast to display: ${count(leftOut)} skipped` : "New records appear on top");
    else tell(state, body.rows.length ? "New records appear on top" : "No records yet; they appear here as they arrive");
  }

  function follow() {
    stopped = false;
    before = new Set([...body.rows].map((row) => row.dataset.record));
    source = new EventSource(`/api/topics/${encodeURIComponent(name)}/records`);
    source.onmessage = (event) => add(parse(event.data));
    // The browser would connect again by itself, but at once and without a word.
    source.onerror = () => {
      source.close();
      retry = setTimeout(follow, REFRESH_MS);
      explain();
    };
  }
  /** Say why there are no records: an event source is not told. */
  async function explain() {
    const failed = source;
    const reason = await ask(`/api/topics/${encodeURIComponent(name)}`).catch((error) => error);
    if (source === failed && !stopped) tell(state, reason.missing ? reason.message : "The connection was lost; reconnecting");
  }
  let retry;
  let stopped = true;
  let paused = false;
  function stop() { stopped = true; source?.close(); clearTimeout(retry); }
  function toggle() {
    paused = !paused;
    pause.textContent = paused ? "Resume" : "Pause";
    state.classList.toggle("live", !paused);
    if (paused) { stop(); state.textContent = "Paused"; } else follow();
  }
  /** A browser has six connections for all its pages of one server: one that nobody sees must not keep any. */
  function attend() {
    if (document.hidden) stop();
    else if (stopped && !paused) follow();
  }
  document.addEventListener("visibilitychange", attend);
  attend();
  const ended = refreshed(tellCluster);
  return () => { document.removeEventListener("visibilitychange", attend); stop(); ended(); };
}

function groups() {
  const place = make("div");
  view.replaceChildren(make("h1", {}, "Groups"), make("p", { class: "note" }, "Lag is how many records a group has not read yet."), place);
  return refreshed(async () => {
    await tellCluster();
    const rows = (await ask("/api/groups")).map((group) => make("tr", {},
      make("td", {}, make("a", { href: `#/groups/${encodeURIComponent(group.name)}` }, group.name)),
      make("td", {}, group.state),
      make("td", { class: "number" }, count(group.members)),
      make("td", { class: group.lag === 0 && !group.unknown ? "number" : "number behind" },
        group.lag === null ? "unknown" : (group.unknown ? "at least " : "") + count(group.lag)),
      make("td", {}, group.topics.join(", "))));
    const empty = ["No consumer groups yet.", make("code", {}, "ottla consume orders -g shop")];
    refill(place, sheet([["Group"], ["State"], ["Members", "number"], ["Lag", "number"], ["Topics"]], rows, empty));
  });
}

function group(name) {
  const place = make("div");
  const state = make("p", { class: "note" });
  view.replaceChildren(make("h1", {}, name), state, place);
  return refreshed(async () => {
    await tellCluster();
    const found = await ask(`/api/groups/${encodeURIComponent(name)}`);
    state.textContent = found.state;
    const rows = found.partitions.map((one) => make("tr", {},
      make("td", {}, make("a", { href: `#/topics/${encodeURIComponent(one.topic)}` }, one.topic)),
      make("td", { class: "number" }, String(one.partition)),
      make("td", { class: "number" }, count(one.committed)),
      make("td", { class: one.lag === 0 ? "number" : "number behind" }, one.lag === null ? "unknown: no leader" : count(one.lag)),
      make("td", {}, one.member)));
    refill(place, sheet([["Topic"], ["Partition", "number"], ["Committed", "number"], ["Lag", "number"], ["Consumer"]],
      rows, ["This group has no committed offsets."]));
  }, place);
}

/** Decode a part of the address; one that somebody typed may be no code, and stands for itself. */
function decoded(part) {
  try { return decodeURIComponent(part); } catch { return part; }
}

const VIEWS = { topics: [topics, topic], groups: [groups, group] };
let end = () => {};

function route() {
  end();
  const [section = "topics", name] = location.hash.replace(/^#\//, "").split("/").filter(Boolean).map(decoded);
  const [all, one] = VIEWS[section] ?? VIEWS.topics;
  for (const link of document.querySelectorAll("nav a")) {
    if (link.getAttribute("href") === `#/${section}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  document.title = name ? `${name} · Ottla` : "Ottla";
  end = name ? one(name) : all();
}

window.addEventListener("hashchange", () => { route(); view.focus(); });
route();

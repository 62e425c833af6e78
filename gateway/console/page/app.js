// The page: the login, the choice of a view, and the loop that keeps it current.

import * as api from "./api.js";
import { overview, ranges } from "./cluster.js";
import { node, table, tables } from "./details.js";
import { button, failure, field, form, html, patch, remark } from "./dom.js";
import { events, jobs, replication, sessions, statements } from "./work.js";

const VIEWS = { overview, ranges, tables, statements, sessions, jobs, replication, events };
// The pages of one object, which the rest of the address names: `#node/2`.
const PAGES = { ...VIEWS, node, table };
const PAUSE_MS = 1500;
const PATIENCE_MS = 4000;
const NO_ANSWER = { error: { message: "The cluster has not answered yet." } };
const PAUSE_MAX_MS = 10_000;

const [header, main] = ["header", "main"].map((tag) => document.querySelector(tag));
const options = { width: "bytes", minutes: "10", order: "total_ms", search: "", statementSearch: "" };
let [round, timer, redraw] = [0, undefined, () => {}];

function drawHeader(identity, current) {
  const link = ([name, view]) =>
    html("a", { href: `#${name}`, "aria-current": view === current && "page" }, view.title);
  const who = identity && [
    html("nav", {}, Object.entries(VIEWS).map(link)),
    html("span", {}, `node ${identity.node} · ${identity.open ? "no login needed" : identity.user}`),
    !identity.open && button("Log out", () => api.logOut().then(refresh)),
  ];
  patch(header, html("div", {}, html("img", { src: "console/icon.svg", alt: "" }), html("h1", {}, "Quorate"), who));
}

function drawLogin(error) {
  const submit = async (credentials) => {
    const answer = await api.logIn(credentials);
    if (answer.error) drawLogin(answer.error);
    else refresh();
  };
  document.querySelector("dialog").close();
  drawHeader();
  patch(main, html("div", {}, html("section", { id: "login" }, html("h2", {}, "Log in"), form(submit,
    field("Role", { name: "user", required: "", autocomplete: "username", autofocus: "" }),
    field("Password", { name: "password", type: "password", autocomplete: "current-password" }),
    field("Database", { name: "database", required: "", value: "quorate" }),
    html("button", { class: "primary" }, "Log in")), error && failure(error))));
}

function set(changes) {
  Object.assign(options, changes);
  redraw();
  refresh();
}

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

async function refresh() {
  const [thisRound, began, [name, ...path]] = [++round, performance.now(), location.hash.slice(1).split("/")];
  const view = Object.hasOwn(PAGES, name) ? PAGES[name] : overview;
  clearTimeout(timer);
  const identity = await api.identity();
  if (thisRound !== round) return;
  if (identity.needsLogin) return drawLogin();
  let content = () => [failure(identity.error), remark("The page tries again by itself.")];
  if (!identity.error) {
    drawHeader(identity, view);
    Object.assign(options, { path: path.map(decoded), isOpen: identity.open });
    if (main.dataset.view !== location.hash) main.replaceChildren(remark("Loading…"));
    const wanted = Object.entries(view.reports(options));
    const reports = Object.fromEntries(wanted.map(([name]) => [name, NO_ANSWER]));
    content = () => view.draw(reports, options, set);
    // Without a majority some reports take long, so the others are shown meanwhile.
    const drawing = setInterval(() => thisRound === round && draw(content), PATIENCE_MS);
    await Promise.all(wanted.map(async ([name, given]) => (reports[name] = await api.run(name, given))));
    clearInterval(drawing);
    if (thisRound !== round) return;
  }
  // The page asks less often if the answers take long, and not at all while it is hidden.
  const pause = Math.min(PAUSE_MS + 2 * (performance.now() - began), PAUSE_MAX_MS);
  timer = setTimeout(() => document.hidden || refresh(), pause);
  draw(content);
}

function draw(content) {
  main.dataset.view = location.hash;
  redraw = () => patch(main, html("div", {}, content()));
  redraw();
}

addEventListener("hashchange", refresh);
document.addEventListener("visibilitychange", () => document.hidden || refresh());
document.querySelector("dialog").addEventListener("close", refresh);
refresh();

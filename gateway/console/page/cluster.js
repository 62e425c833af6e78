// The views of nodes and ranges. A view names its reports, and draws them.

import * as actions from "./actions.js";
import { charts } from "./charts.js";
import { badge, button, choice, html, link, panel, table, tile } from "./dom.js";
import { bytes, colour, count, millis, most, sum, time } from "./format.js";
import { keyspace } from "./keyspace.js";

export const nodeName = (node) => node && link(["node", node], html("span", { class: `dot ${colour(node)}` }, node));

const TONES = {
  up: "good", done: "good", waiting: "plain", planned: "plain", canceled: "plain",
  running: "busy", leaving: "busy", "catching up": "warn", drained: "warn", paused: "warn", ok: "good", "under-replicated": "warn",
};

export const state = (row) => badge(row.state, TONES[row.state] ?? "bad");

function summary({ nodes, ranges, rates, moves }) {
  const troubled = (state, tone) => {
    const found = ranges.rows.filter((range) => range.state === state).length;
    return tile(`of ${count(ranges.rows.length)} ranges ${state}`, count(found), found > 0 && tone);
  };
  const up = nodes.rows?.filter((node) => node.state === "up").length;
  // The newest sample of some nodes may still be missing.
  const samples = Object.values(Object.groupBy(rates.rows ?? [], (sample) => sample.time));
  const recent = samples.slice(-2).sort((a, b) => a.length - b.length).at(-1);
  return html("div", { class: "tiles" },
    nodes.rows && tile("nodes up", `${up} of ${nodes.rows.length}`, up < nodes.rows.length && "bad"),
    ranges.rows && [troubled("unavailable", "bad"), troubled("under-replicated", "warn")],
    ranges.rows && tile("of data, counted once", bytes(sum(ranges.rows, "bytes"))),
    recent && tile("statements per second", count(sum(recent, "statements"))),
    recent && tile("errors per second", count(sum(recent, "errors")), sum(recent, "errors") > 0 && "warn"),
    moves.rows && tile("moves running", count(moves.rows.filter((it) => it.state === "running").length)));
}

const FAILURES_SHOWN = 5;

// The panels about what is wrong. A healthy cluster has none.
function trouble({ ranges, statements, schedules, subscriptions, jobs }) {
  const failing = (report, page, name) =>
    (report.rows ?? []).filter((row) => row.error).map((row) => ({ page, name: name(row), error: row.error }));
  const work = [
    ...failing(schedules, "jobs", (row) => `schedule ${row.name}`),
    ...failing(subscriptions, "replication", (row) => `subscription ${row.name} of ${row.database}`),
    ...failing({ rows: jobs.rows?.filter((job) => job.state === "active") }, "jobs", (row) => row.description),
  ];
  const troubled = (ranges.rows ?? []).filter((range) => range.state !== "ok");
  const failed = (statements.rows ?? []).filter((row) => row.failures > 0).sort((a, b) => b.failures - a.failures);
  return [
    troubled.length > 0 && panel("Ranges in trouble", { rows: troubled }, (rows) => rangeTable(rows, "bytes")),
    work.length > 0 && panel("Failing background work", { rows: work }, (rows) => table(rows, [
      ["Work", (row) => link([row.page], row.name), "time"],
      ["Error", (row) => row.error, "wide"],
    ])),
    failed.length > 0 && panel("Failed statements", { rows: failed.slice(0, FAILURES_SHOWN) }, (rows) => table(rows, [
      ["Statement", (row) => html("div", { class: "clipped" }, row.statement), "code wide"],
      ["Failures", (row) => count(row.failures), "number"],
      ["Last error", (row) => badge(row.last_error, "bad"), "time"],
      ["Slowest", (row) => millis(row.max_ms), "number"],
    ])),
  ];
}

function nodeTable(rows) {
  const max = most(rows.map((node) => node.bytes)) || 1;
  const controls = ({ node, state, leads }) => [
    ["drained", "leaving"].includes(state)
      ? button("Recommission", () => actions.recommission(+node))
      : button("Drain", () => actions.drain(+node, leads)),
    state !== "leaving" && button("Decommission", () => actions.decommission(+node)),
  ];
  return table(rows, [
    ["Node", (node) => nodeName(node.node)],
    ["State", state],
    ["SQL address", (node) => node.sql],
    ["Locality", (node) => node.locality],
    ["Release", (node) => (node.commit ? `${node.release} (${node.commit})` : node.release)],
    ["Replicas", (node) => count(node.replicas), "number"],
    ["Leads", (node) => count(node.leads), "number"],
    ["Data", (node) => bytes(node.bytes), "number"],
    ["", (node) => html("progress", { class: colour(node.node), max, value: node.bytes })],
    ["", controls, "controls"],
  ]);
}

function map({ nodes, ranges, moves }, options, set) {
  const column = options.width;
  const widths = { bytes: "by size", requests: "by load", equal: "equal" };
  return panel("Keyspace", ranges, (rows) => keyspace(rows, nodes.rows ?? [], moves.rows, column),
    choice(widths, column, (width) => set({ width })), button("Rebalance", actions.rebalance));
}

export const overview = {
  title: "Overview",
  reports: ({ minutes }) => ({
    nodes: {}, ranges: {}, moves: {}, statements: {}, rates: { minutes: +minutes }, schedules: {}, subscriptions: {}, jobs: {},
  }),
  draw: (reports, options, set) => [
    summary(reports),
    trouble(reports),
    panel("Nodes", reports.nodes, nodeTable),
    map(reports, options, set),
    panel("Rates and latencies", reports.rates, charts,
      choice({ 10: "10 minutes", 60: "1 hour" }, options.minutes, (minutes) => set({ minutes }))),
  ],
};

const moveTable = (rows) => table(rows, [
  ["Began", (move) => time(move.began), "time"],
  ...actions.MOVE_COLUMNS,
  ["State", state],
  ["Took", (move) => millis(move.took_ms), "number"],
  ["Error", (move) => move.error],
], "No replica has moved recently.");

const urgency = (range) => ["ok", "under-replicated", "unavailable"].indexOf(range.state);

export const rangeTable = (rows, column) => table(rows.toSorted((a, b) => urgency(b) - urgency(a) || b[column] - a[column] || 0), [
  ["Range", (range) => range.range, "number"],
  ["State", state],
  ["Tables", (range) => range.tables],
  ["Start", (range) => range.start, "code"],
  ["End", (range) => range.end, "code"],
  ["Leader", (range) => nodeName(range.leader)],
  ["Replicas", (range) => range.replicas],
  ["Size", (range) => bytes(range.bytes), "number"],
  ["Requests per second", (range) => count(range.requests), "number"],
], "There is no range.");

export const ranges = {
  title: "Ranges",
  reports: () => ({ nodes: {}, ranges: {}, moves: {} }),
  draw: (reports, options, set) => [
    map(reports, options, set),
    panel("Moves", reports.moves, moveTable),
    panel("All ranges", reports.ranges, (rows) => rangeTable(rows, options.width)),
  ],
};

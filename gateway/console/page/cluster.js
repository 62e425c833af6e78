// The views of nodes and ranges. A view names its reports, and draws them.

import * as actions from "./actions.js";
import { charts } from "./charts.js";
import { badge, button, choice, html, panel, table } from "./dom.js";
import { bytes, colour, count, millis, most, sum, time } from "./format.js";
import { keyspace } from "./keyspace.js";

export const nodeName = (node) => node && html("span", { class: `dot ${colour(node)}` }, node);

const TONES = {
  up: "good", done: "good", waiting: "plain", planned: "plain", canceled: "plain",
  running: "busy", leaving: "busy", drained: "warn", paused: "warn",
};

export const state = (row) => badge(row.state, TONES[row.state] ?? "bad");

function summary({ nodes, ranges, rates, moves }) {
  const tile = (label, figure, tone) =>
    html("div", { class: "tile" }, html("b", { class: tone }, figure), label);
  const up = nodes.rows?.filter((node) => node.state === "up").length;
  // The newest sample of some nodes may still be missing.
  const samples = Object.values(Object.groupBy(rates.rows ?? [], (sample) => sample.time));
  const recent = samples.slice(-2).sort((a, b) => a.length - b.length).at(-1);
  return html("div", { class: "tiles" },
    nodes.rows && tile("nodes up", `${up} of ${nodes.rows.length}`, up < nodes.rows.length && "bad"),
    ranges.rows && tile("ranges", count(ranges.rows.length)),
    ranges.rows && tile("of data, counted once", bytes(sum(ranges.rows, "bytes"))),
    recent && tile("statements per second", count(sum(recent, "statements"))),
    moves.rows && tile("moves running", count(moves.rows.filter((it) => it.state === "running").length)));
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
  const [ids, column] = [(nodes.rows ?? []).map((node) => node.node), options.width];
  const widths = { bytes: "by size", requests: "by load", equal: "equal" };
  return panel("Keyspace", ranges, (rows) => keyspace(rows, ids, moves.rows, column),
    choice(widths, column, (width) => set({ width })), button("Rebalance", actions.rebalance));
}

export const overview = {
  title: "Overview",
  reports: ({ minutes }) => ({ nodes: {}, ranges: {}, moves: {}, rates: { minutes: +minutes } }),
  draw: (reports, options, set) => [
    summary(reports),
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

const rangeTable = (rows, column) => table(rows.toSorted((a, b) => b[column] - a[column] || 0), [
  ["Range", (range) => range.range, "number"],
  ["Start", (range) => range.start, "code"],
  ["End", (range) => range.end, "code"],
  ["Leader", (range) => nodeName(range.leader)],
  ["Replicas", (range) => range.replicas],
  ["Size", (range) => bytes(range.bytes), "number"],
  ["Requests per second", (range) => count(range.requests), "number"],
]);

export const ranges = {
  title: "Ranges",
  reports: () => ({ nodes: {}, ranges: {}, moves: {} }),
  draw: (reports, options, set) => [
    map(reports, options, set),
    panel("Moves", reports.moves, moveTable),
    panel("All ranges", reports.ranges, (rows) => rangeTable(rows, options.width)),
  ],
};

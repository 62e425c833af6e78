// The keyspace as a map: ranges from left to right in key order, and a lane for each node.

import { html, svg } from "./dom.js";
import { bytes, colour, count, most, sum } from "./format.js";

const [WIDTH, LEFT, LABELS, LANE, GAP] = [1200, 64, 20, 22, 4];
// The share of the width that all ranges get equally, so that empty ones are visible.
const EQUAL_SHARE = 0.25;
const CHARACTER_WIDTH = 7;
const NEW_MOVE_MS = 4000;

// Gives each range its `x` and `width`, by a column of `SHOW RANGES`.
function place(ranges, column) {
  const total = sum(ranges, column);
  let x = LEFT;
  return ranges.map((range) => {
    const share = total > 0 ? range[column] / total : 1 / ranges.length;
    const width = (WIDTH - LEFT) * (EQUAL_SHARE / ranges.length + (1 - EQUAL_SHARE) * share);
    x += width;
    return { ...range, x: x - width, width };
  });
}

// The name of each table above its first range, as far as there is room.
function labels(ranges) {
  const nameOf = (range) => range.tables || (range.start ?? "meta").replace(/ \(.*/s, "");
  const firsts = ranges.filter((range, at) => at === 0 || nameOf(ranges[at - 1]) !== nameOf(range));
  return firsts.map((range, at) => {
    const room = Math.floor(((firsts[at + 1]?.x ?? WIDTH) - range.x - 6) / CHARACTER_WIDTH);
    const name = nameOf(range).length > room ? `${nameOf(range).slice(0, room - 1)}…` : nameOf(range);
    return room >= 4 && [
      svg("line", { class: "tick", x1: range.x, x2: range.x, y1: 2, y2: LABELS - 3 }),
      svg("text", { x: range.x + 4, y: 13 }, name),
    ];
  });
}

function describe(range, moves) {
  return [
    `range ${range.range}: ${range.start ?? "the first key"} to ${range.end ?? "the last key"}`,
    `${bytes(range.bytes)}, ${count(range.requests)} requests per second`,
    `leader ${range.leader ?? "unknown"}, replicas on ${range.replicas}`,
    ...moves.map((move) => `moves from node ${move.from} to node ${move.to}: ${move.reason}`),
  ].join("\n");
}

function legend() {
  const entries = { leader: "leader", follower: "follower", arrives: "arriving", leaves: "leaving", lost: "on a node that is down" };
  const entry = ([kind, label]) => {
    const shape = svg("rect", { class: `${kind} node0`, x: 1, y: 1, width: 16, height: 10, rx: 2 });
    return html("span", {}, svg("svg", { width: 18, height: 12 }, shape), label);
  };
  return html("div", { class: "legend" }, Object.entries(entries).map(entry));
}

// When the page first saw each move. Those of its first look count as old.
let firstSeen;

// The moves that run, and for a moment those that began and ended between two looks.
function current(moves) {
  const [now, keyOf] = [performance.now(), (move) => `${move.range} ${move.began}`];
  const seenAt = (move) => (firstSeen ? firstSeen.get(keyOf(move)) ?? now : -Infinity);
  firstSeen = new Map(moves.map((move) => [keyOf(move), seenAt(move)]));
  const isNew = (move) => move.state === "done" && now - seenAt(move) < NEW_MOVE_MS;
  return moves.filter((move) => move.state === "running" || isNew(move));
}

export function keyspace(rows, nodes, moves, column) {
  const ranges = place(rows, column);
  const running = Object.groupBy(moves ? current(moves) : [], (move) => move.range);
  const busiest = most(rows.map((range) => range.requests));
  const top = (lane) => LABELS + lane * (LANE + GAP);
  const draw = (range) => {
    const [ofRange, holders] = [running[range.range] ?? [], range.replicas.split(",")];
    const [x, width] = [range.x, range.width - Math.min(2, range.width / 4)].map((it) => it.toFixed(2));
    const cell = (kind, y, height) => svg("rect", { class: kind, x, y, width, height, rx: 2 });
    const replica = ({ node, state }, lane) => {
      let kind = node === range.leader ? "leader" : holders.includes(node) && "follower";
      if (ofRange.some((move) => move.from === node)) kind = "leaves";
      if (ofRange.some((move) => move.to === node)) kind = "arrives";
      if (kind && state.startsWith("silent")) kind = "lost";
      return kind && cell(`${kind} ${colour(node)}`, top(lane + 1), LANE);
    };
    const load = Math.max(1, Math.round((LANE * range.requests) / Math.max(busiest, 10)));
    const title = svg("title", {}, describe(range, ofRange));
    return svg("g", {}, title, cell("load", top(0) + LANE - load, load), nodes.map(replica));
  };
  const lanes = ["load", ...nodes.map(({ node }) => `node ${node}`)].map((name, lane) => [
    lane > 0 && svg("rect", { class: "lane", x: LEFT, y: top(lane), width: WIDTH - LEFT, height: LANE }),
    svg("text", { x: 0, y: top(lane) + 15 }, name),
  ]);
  const viewBox = `0 0 ${WIDTH} ${top(nodes.length + 1)}`;
  const attributes = { class: "map", viewBox, role: "img", "aria-label": "Ranges by node" };
  return [svg("svg", attributes, lanes, labels(ranges), ranges.map(draw)), legend()];
}

// Lines over time, one for each node.

import { html, remark, svg } from "./dom.js";
import { bytes, colour, count, instant, millis, most } from "./format.js";

const [WIDTH, HEIGHT, LEFT, TOP, BOTTOM] = [400, 132, 72, 10, 20];
// Samples that lie further apart are not joined.
const GAP_MS = 11_000;

const CHARTS = [
  ["Statements per second", "statements", count],
  ["Statement latency, median", "p50_ms", millis],
  ["Statement latency, 99th percentile", "p99_ms", millis],
  ["Commits per second", "commits", count],
  ["Commit latency, 99th percentile", "commit_p99_ms", millis],
  ["Errors per second", "errors", count],
  ["CPU cores", "cores", count],
  ["Memory", "memory_bytes", bytes],
];

// The next round figure at or above a value.
function roundUp(value, base) {
  const unit = value > base ? base ** Math.floor(Math.log(value) / Math.log(base)) : 1;
  const power = 10 ** Math.floor(Math.log10(value / unit || 1));
  return [1, 2, 4, 6, 8, 10].map((step) => step * power * unit).find((top) => top >= value);
}

function chart([title, column, format], samples, [from, to]) {
  const known = samples.filter((sample) => sample[column] != null);
  const top = roundUp(most(known.map((sample) => sample[column])), format === bytes ? 1024 : 1000);
  const x = (at) => (LEFT + ((WIDTH - LEFT - 4) * (at - from)) / (to - from)).toFixed(1);
  const y = (value) => (HEIGHT - BOTTOM - ((HEIGHT - BOTTOM - TOP) * value) / top).toFixed(1);
  const grid = [0, top / 2, top].map((value) => [
    svg("line", { class: "grid", x1: LEFT, x2: WIDTH, y1: y(value), y2: y(value) }),
    svg("text", { class: "end", x: LEFT - 6, y: +y(value) + 4 }, format(value)),
  ]);
  const line = ([node, points]) => {
    const step = (point, at) => {
      const place = `${x(point.at)} ${y(point[column])}`;
      return point.at - points[at - 1]?.at < GAP_MS ? `L${place}` : `M${place}h0`;
    };
    const label = svg("title", {}, `node ${node}: ${format(points.at(-1)[column])} at last`);
    return svg("path", { class: `line ${colour(node)}`, d: points.map(step).join("") }, label);
  };
  const clock = (at, kind) =>
    svg("text", { class: kind, x: x(at), y: HEIGHT - 4 }, new Date(at).toLocaleTimeString("sv"));
  const lines = Object.entries(Object.groupBy(known, (sample) => sample.node)).map(line);
  const attributes = { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": title };
  const picture = svg("svg", attributes, grid, clock(from), clock(to, "end"), lines);
  return html("figure", {}, html("figcaption", {}, title), picture);
}

export function charts(rows) {
  if (rows.length < 2) return remark("Each node takes a sample every five seconds.");
  const samples = rows.map((row) => ({ ...row, at: instant(row.time) }));
  const to = samples.at(-1).at;
  const span = [Math.min(samples[0].at, to - 30_000), to];
  return html("div", { class: "charts" }, CHARTS.map((kind) => chart(kind, samples, span)));
}

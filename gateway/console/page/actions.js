// Dialogs. An action first says what it will do, and runs only after a second click.

import { run } from "./api.js";
import { button, failure, html, remark, table } from "./dom.js";
import { bytes } from "./format.js";

const dialog = document.querySelector("dialog");

export function show(title, content, ...buttons) {
  const close = button(buttons.length ? "Back" : "Close", () => dialog.close());
  const foot = html("div", { class: "foot" }, close, buttons);
  dialog.replaceChildren(html("div", {}, html("h2", {}, title), content, foot));
  if (!dialog.open) dialog.showModal();
}

export function confirm(title, content, label, name, parameters) {
  const proceed = async (event) => {
    event.target.disabled = true;
    const done = await run(name, parameters);
    const unknown = done.isLost && remark("The action may have been carried out.");
    if (done.error) show(title, [failure(done.error), unknown]);
    else if (done.notices.length) show(title, done.notices.map(remark));
    else dialog.close();
  };
  show(title, content, button(label, proceed, "primary"));
}

export const MOVE_COLUMNS = [
  ["Range", (move) => move.range, "number"],
  ["From node", (move) => move.from, "number"],
  ["To node", (move) => move.to, "number"],
  ["Size", (move) => bytes(move.bytes), "number"],
  ["Reason", (move) => move.reason],
];

// Shows the moves that an action plans before it is confirmed.
async function withMoves(title, text, label, name, parameters) {
  const plan = await run(`explain_${name}`, parameters);
  if (plan.error) return show(title, failure(plan.error));
  const moves = table(plan.rows, MOVE_COLUMNS, "No replica needs to move now.");
  confirm(title, [html("p", {}, text), plan.notices.map(remark), moves], label, name, parameters);
}

export function rebalance() {
  const text = "Replicas move until the nodes hold as equal shares as the ranges allow.";
  return withMoves("Rebalance", text, "Start", "rebalance");
}

export function decommission(node) {
  const text = "All replicas move off the node. It then leaves the cluster for good.";
  return withMoves(`Decommission node ${node}`, text, "Decommission", "decommission", { node });
}

export function drain(node, leads) {
  const text = `Other nodes take over the ranges that it leads: ${leads} now. Its sessions end.
    It keeps its replicas and gets no new ones, until it is recommissioned.`;
  confirm(`Drain node ${node}`, html("p", {}, text), "Drain", "drain", { node });
}

export function recommission(node) {
  const text = "The node leads ranges and receives replicas again.";
  confirm(`Recommission node ${node}`, html("p", {}, text), "Recommission", "recommission", { node });
}

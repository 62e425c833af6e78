// The views of what runs in the cluster: statements, sessions, jobs, backups, slots and events.

import { confirm, show } from "./actions.js";
import { run } from "./api.js";
import { nodeName, state } from "./cluster.js";
import { badge, button, choice, failure, field, form, html, panel, remark, table } from "./dom.js";
import { bytes, count, millis, time } from "./format.js";

const code = (text) => html("pre", {}, text);
const clipped = (text) => html("div", { class: "clipped", title: text }, text);

async function showPlan({ id, statement }) {
  const plan = await run("plan", { id });
  const lines = plan.error ? failure(plan.error) : code(plan.rows.map(Object.values).join("\n"));
  show("Plan", [code(statement), remark("The slowest execution, as it would be planned now:"), lines]);
}

const statementTable = (rows, order) => table(rows.toSorted((a, b) => b[order] - a[order]), [
  ["Statement", (row) => [clipped(row.statement), remark(`${row.role} in ${row.database}`)], "code wide"],
  ["Calls", (row) => count(row.calls), "number"],
  ["Rows", (row) => count(row.rows), "number"],
  ["Total", (row) => millis(row.total_ms), "number"],
  ["Mean", (row) => millis(row.mean_ms), "number"],
  ["Median", (row) => millis(row.p50_ms), "number"],
  ["99 %", (row) => millis(row.p99_ms), "number"],
  ["Slowest", (row) => millis(row.max_ms), "number"],
  ["In commits", (row) => row.commit_ms > 0 && millis(row.commit_ms), "number"],
  ["In locks", (row) => row.lock_ms > 0 && millis(row.lock_ms), "number"],
  ["Retries", (row) => row.retries > 0 && count(row.retries), "number"],
  ["Failures", (row) => row.failures > 0 && badge(`${count(row.failures)} · ${row.last_error}`, "bad"), "number"],
  ["", (row) => button("Plan", () => showPlan(row)), "controls"],
], "No statement has run yet.");

const ORDERS = {
  total_ms: "by total", mean_ms: "by mean", p99_ms: "by 99 %", max_ms: "by slowest", calls: "by calls",
  lock_ms: "by locks", retries: "by retries", failures: "by failures",
};

export const statements = {
  title: "Statements",
  reports: () => ({ statements: {} }),
  draw: (reports, { order, statementSearch }, set) => {
    const matches = (row) => row.statement.toLowerCase().includes(statementSearch.toLowerCase());
    return panel("Statements of all nodes", reports.statements, (rows) => statementTable(rows.filter(matches), order),
      form(set, field("Search", { name: "statementSearch", type: "search" })),
      choice(ORDERS, order, (order) => set({ order })));
  },
};

function signal({ pid, node, user, statement }, name, label, effect) {
  const content = [html("p", {}, `Session ${pid} of ${user} on node ${node}: ${effect}`), code(statement)];
  return button(label, () => confirm(label, content, label, name, { pid: +pid }));
}

const SESSION_COLUMNS = [
  ["Node", (session) => nodeName(session.node)],
  ["Role", (session) => session.user],
  ["Application", (session) => session.application],
  ["State", (session) => (session.blocked_by ? badge("waits for a lock", "warn") : session.state), "time"],
  ["Transaction", (session) => millis(session.transaction_ms), "number"],
  ["Last statement", (session) => clipped(session.statement), "code wide"],
  ["", (session) => [
    session.state === "active" && signal(session, "cancel", "Cancel", "its statement fails."),
    signal(session, "terminate", "End session", "it is closed, and its transaction is rolled back."),
  ], "controls"],
];

// Each session that blocks others, followed by those that wait for it.
function chains(sessions) {
  const blockers = (session) => (session.blocked_by ?? "").split(" ").filter(Boolean);
  const waitersOf = ({ pid }) => sessions.filter((session) => blockers(session).includes(pid));
  const [rows, seen] = [[], new Set()];
  const visit = (session, depth) => {
    if (seen.has(session)) return;
    seen.add(session);
    rows.push({ ...session, depth });
    waitersOf(session).forEach((waiter) => visit(waiter, depth + 1));
  };
  const blocking = new Set(sessions.flatMap(blockers));
  sessions.filter((it) => blocking.has(it.pid) && !it.blocked_by).forEach((it) => visit(it, 0));
  // These wait in a cycle, or for a session that is not listed.
  sessions.filter((it) => it.blocked_by).forEach((it) => visit(it, 1));
  return rows;
}

const place = ({ pid, depth, blocked_by }) =>
  depth === 0
    ? [pid, " ", badge("blocks", "bad")]
    : `${"\u2003".repeat(Math.min(depth, 4) - 1)}└ ${pid} waits for ${blocked_by.replaceAll(" ", ", ")}`;

export const sessions = {
  title: "Sessions",
  reports: () => ({ sessions: {}, prepared: {} }),
  draw: ({ sessions, prepared }) => [
    panel("Who blocks whom", sessions, (rows) =>
      table(chains(rows), [["Session", place, "time"], ...SESSION_COLUMNS], "No session waits for a lock.")),
    panel("Sessions of all nodes", sessions, (rows) =>
      table(rows, [["Session", (it) => it.pid], ...SESSION_COLUMNS], "No client is connected.")),
    panel("Prepared transactions", prepared, (rows) => table(rows, [
      ["Name", (it) => clipped(it.name), "code wide"],
      ["Owner", (it) => it.owner],
      ["Database", (it) => it.database],
      ["Age", (it) => millis(it.age_ms), "number"],
    ], "No transaction waits for COMMIT PREPARED or ROLLBACK PREPARED.")),
  ],
};

function jobControls({ job, state, description }) {
  const control = (label, name) =>
    button(label, () => confirm(`${label} job ${job}`, code(description), `${label} job`, name, { job }));
  return [
    state === "running" && control("Pause", "pause_job"),
    state === "paused" && control("Resume", "resume_job"),
    ["running", "paused"].includes(state) && control("Cancel", "cancel_job"),
  ];
}

const jobTable = (rows) => table(rows, [
  ["Began", (job) => time(job.began), "time"],
  ["Node", (job) => nodeName(job.node)],
  ["Job", (job) => clipped(job.description), "code wide"],
  ["State", state],
  ["Phase", (job) => job.phase],
  ["Rows", (job) => count(job.rows), "number"],
  ["Error", (job) => job.error],
  ["", jobControls, "controls"],
], "No index build, backup, restore or check has run recently.");

const isTask = (job) => job.state === "active";

const taskTable = (rows) => table(rows, [
  ["Task", (task) => task.description, "one-line"],
  ["Node", (task) => (task.node === null ? "all" : nodeName(task.node))],
  ["Phase", (task) => task.phase],
  ["Rows", (task) => count(task.rows || null), "number"],
  ["Last error", (task) => task.error, "wide"],
], "No node has reported a task.");

const scheduleTable = (rows) => table(rows, [
  ["Schedule", (schedule) => schedule.name],
  ["Backup", (schedule) => clipped(schedule.backup), "code wide"],
  ["Recurring", (schedule) => schedule.recurring, "time"],
  ["Keep", (schedule) => schedule.keep, "time"],
  ["State", state],
  ["Last backup", (schedule) => time(schedule.last_backup), "time"],
  ["Next", (schedule) => time(schedule.next), "time"],
  ["Error", (schedule) => schedule.error],
], "No backup is scheduled. CREATE SCHEDULE adds one.");

async function showBackups({ url }) {
  const backups = await run("backups", { url });
  show("Backups", backups.error ? failure(backups.error) : table(backups.rows.toReversed(), [
    ["Time", (backup) => time(backup.timestamp), "time"],
    ["Kind", (backup) => backup.kind],
    ["Scope", (backup) => backup.scope],
    ["Tables", (backup) => count(backup.tables), "number"],
    ["Rows", (backup) => count(backup.rows), "number"],
    ["Size", (backup) => bytes(backup.bytes), "number"],
    ["Restorable since", (backup) => time(backup.restorable_since), "time"],
  ], "There is no backup."));
}

export const jobs = {
  title: "Jobs and backups",
  reports: () => ({ jobs: {}, schedules: {} }),
  draw: (reports) => [
    panel("Jobs", reports.jobs, (rows) => jobTable(rows.filter((job) => !isTask(job)))),
    panel("Backups", reports.schedules, scheduleTable, form(showBackups,
      field("Location", { name: "url", required: "", size: 36, placeholder: "file:///backups" }),
      html("button", {}, "List backups"))),
    panel("Background tasks", reports.jobs, (rows) => taskTable(rows.filter(isTask))),
  ],
};

const slotTable = (rows) => table(rows, [
  ["Slot", (slot) => slot.slot],
  ["Database", (slot) => slot.database],
  ["Plugin", (slot) => slot.plugin],
  ["Consumer", (slot) => slot.consumer],
  ["State", state],
  ["Lag", (slot) => millis(slot.lag_ms), "number"],
], "There is no replication slot. A subscriber or pg_recvlogical creates one.");

const subscriptionTable = (rows) => table(rows, [
  ["Subscription", (it) => it.name],
  ["Database", (it) => it.database],
  ["State", (it) => badge(it.state, it.error ? "bad" : "plain")],
  ["Node", (it) => nodeName(it.node)],
  ["Tables copied", (it) => `${count(it.tables_copied)} of ${count(it.tables)}`, "number"],
  ["Lag", (it) => it.lag_seconds && millis(1000 * it.lag_seconds), "number"],
  ["Error", (it) => it.error, "wide"],
], "No database has a subscription.");

export const replication = {
  title: "Replication",
  reports: () => ({ slots: {}, subscriptions: {} }),
  draw: ({ slots, subscriptions }) => [
    panel("Slots", slots, slotTable),
    panel("Subscriptions", subscriptions, subscriptionTable),
  ],
};

export const eventTable = (rows) => table(rows, [
  ["Time", (event) => time(event.time), "time"],
  ["Recorded by", (event) => nodeName(event.node), "time"],
  ["Role", (event) => event.role],
  ["Event", (event) => (event.role ? html("code", {}, event.event) : event.event), "wide"],
], "Nothing has happened.");

export const events = {
  title: "Events",
  reports: () => ({ events: {} }),
  draw: ({ events }) => panel("Recent events", events, eventTable),
};

// The list of tables, and the pages of one table and of one node.

import { charts } from "./charts.js";
import { rangeTable, state } from "./cluster.js";
import { choice, field, form, html, link, panel, remark, table as grid, tile } from "./dom.js";
import { bytes, count } from "./format.js";
import { eventTable } from "./work.js";

const heading = (title, ...more) => html("div", { class: "heading" }, html("h1", {}, title), more);
const tiles = (...all) => html("div", { class: "tiles" }, all);

// A report with only some of its rows.
const only = (report, isWanted) => ({ ...report, rows: report.rows?.filter(isWanted) });

export const node = {
  reports: ({ minutes }) => ({ nodes: {}, ranges: {}, events: {}, rates: { minutes: +minutes } }),
  draw({ nodes, ranges, events, rates }, { path: [id], minutes }, set) {
    const found = nodes.rows?.find((node) => node.node === id);
    const facts = [found?.sql, found?.locality, found?.release].filter(Boolean).join(" · ");
    const concerns = (event) => event.node === id || ` ${event.event} `.toLowerCase().includes(` node ${id} `);
    return [
      heading(`Node ${id}`, found && state(found), html("span", {}, facts)),
      nodes.rows && !found && remark("The cluster has no such node."),
      found && tiles(
        tile("replicas", count(found.replicas)),
        tile("ranges led", count(found.leads)),
        tile("of data", bytes(found.bytes)),
        found.disk_used && [tile("of disk used", bytes(found.disk_used)), tile("of disk free", bytes(found.disk_free))]),
      panel("Rates and latencies", only(rates, (sample) => sample.node === id), charts,
        choice({ 10: "10 minutes", 60: "1 hour" }, minutes, (minutes) => set({ minutes }))),
      panel("Events", only(events, concerns), eventTable),
      panel("Ranges", only(ranges, (range) => range.replicas.split(",").includes(id)),
        (rows) => rangeTable(rows, "requests")),
    ];
  },
};

const tableList = (rows, database) => grid(rows.toSorted((a, b) => b.bytes - a.bytes), [
  ["Table", (row) => link(["table", database ?? "", row.schema, row.table], `${row.schema}.${row.table}`), "wide"],
  ["Size", (row) => bytes(row.bytes), "number"],
  ["Rows", (row) => count(row.rows), "number"],
  ["Full scans", (row) => count(row.seq_scan), "number"],
  ["Index scans", (row) => count(row.idx_scan), "number"],
  ["Rows written", (row) => count(row.written), "number"],
], "No table matches.");

export const tables = {
  title: "Tables",
  reports: ({ search, database, isOpen }) => ({ tables: { search, database }, ...(isOpen && { databases: {} }) }),
  draw({ tables, databases }, { database }, set) {
    const names = (databases?.rows ?? []).map((row) => row.datname);
    return panel("Tables with the most rows", tables, (rows) => tableList(rows, database),
      form(set, field("Search", { name: "search", type: "search" })),
      names.length > 1 &&
        choice(Object.fromEntries(names.map((name) => [name, name])), database ?? names[0], (database) => set({ database })));
  },
};

export const table = {
  reports({ path: [database, schema = "", table = ""] }) {
    const name = { schema, table, database: database || undefined };
    return { table: name, columns: name, indexes: name, table_ranges: name };
  },
  draw(reports, { path: [, schema, name] }) {
    const found = reports.table.rows?.[0];
    return [
      heading(`${schema}.${name}`, html("span", {}, found?.options)),
      found && tiles(
        tile("with its indexes", bytes(found.bytes)),
        tile("rows at the last analysis", count(found.rows)),
        tile("full scans", count(found.seq_scan)),
        tile("index scans", count(found.idx_scan ?? 0)),
        tile("rows written", count(found.written))),
      panel("Ranges of its rows", reports.table_ranges, (rows) => rangeTable(rows, "requests")),
      panel("Indexes", reports.indexes, (rows) => grid(rows, [
        ["Index", (index) => index.name],
        ["Definition", (index) => index.definition, "code wide"],
        ["Scans", (index) => count(index.idx_scan), "number"],
        ["Size", (index) => bytes(index.bytes), "number"],
      ], "The table has no index.")),
      panel("Columns", reports.columns, (rows) => grid(rows, [
        ["Column", (column) => column.name],
        ["Type", (column) => `${column.type}${column.is_required === "t" ? " not null" : ""}`, "code wide"],
      ], "The table has no column.")),
    ];
  },
};

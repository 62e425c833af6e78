// Figures and times for people. The node sends every value as text, or as null.

export function count(value) {
  if (value == null) return "";
  const size = Math.abs(value);
  return Number(value).toLocaleString("en", { maximumFractionDigits: size < 1 ? 2 : size < 10 ? 1 : 0 });
}

export function bytes(value) {
  let [size, unit] = [Number(value), 0];
  for (; size >= 1024 && unit < 4; unit++) size /= 1024;
  return `${count(size)} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

export function millis(value) {
  if (value == null) return "";
  if (value < 1000) return `${count(value)} ms`;
  return value < 120_000 ? `${count(value / 1000)} s` : `${count(value / 60_000)} min`;
}

// The milliseconds since 1970 of a timestamptz in UTC.
export const instant = (text) => Date.parse(`${text.slice(0, 19).replace(" ", "T")}Z`);

// A timestamptz in the browser's time zone.
export const time = (text) => (text ? new Date(instant(text)).toLocaleString("sv") : "");

export const sum = (rows, column) => rows.reduce((total, row) => total + Number(row[column]), 0);

export const most = (values) => values.reduce((top, value) => Math.max(top, value), 0);

// The class that gives a node its colour.
export const colour = (node) => `node${(node - 1) % 8}`;

// Builds and updates elements. A string always becomes a text node, never markup.

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element[name] = value;
    else if (value != null && value !== false) element.setAttribute(name, value);
  }
  for (const child of children.flat(Infinity)) {
    if (child != null && child !== false) element.append(child);
  }
  return element;
}

export const html = (tag, attributes = {}, ...children) =>
  fill(document.createElement(tag), attributes, children);

export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

// Gives an element the children of another. What stays the same keeps its focus and selection.
export function patch(shown, wanted) {
  const [before, after] = [[...shown.childNodes], [...wanted.childNodes]];
  before.slice(after.length).forEach((node) => node.remove());
  after.forEach((node, at) => {
    const old = before[at];
    if (!old) shown.append(node);
    else if (old.nodeName !== node.nodeName || old.id !== node.id) old.replaceWith(node);
    else if (node.nodeType === Node.TEXT_NODE) {
      if (old.data !== node.data) old.data = node.data;
    } else {
      for (const name of old.getAttributeNames()) {
        if (!node.hasAttribute(name)) old.removeAttribute(name);
      }
      for (const { name, value } of node.attributes) {
        if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      }
      [old.onclick, old.onsubmit] = [node.onclick, node.onsubmit];
      patch(old, node);
    }
  });
}

export const button = (label, onclick, kind) =>
  html("button", { type: "button", class: kind, onclick }, label);

export const badge = (label, tone) => html("span", { class: `badge ${tone}` }, label);

// A link to a page of the console.
export const link = (path, ...children) =>
  html("a", { href: `#${path.map(encodeURIComponent).join("/")}` }, children);

export const tile = (label, figure, tone) =>
  html("div", { class: "tile" }, html("b", { class: tone }, figure), label);

export const remark = (text) => html("p", { class: "remark" }, text);

export const field = (label, attributes) => html("label", {}, label, html("input", attributes));

export const form = (onsubmit, ...children) => {
  const submit = (event) => {
    event.preventDefault();
    onsubmit(Object.fromEntries(new FormData(event.target)));
  };
  return html("form", { onsubmit: submit }, children);
};

// Buttons of which one is chosen. `options` maps values to labels.
export function choice(options, chosen, choose) {
  const option = ([value, label]) =>
    html("button", { "aria-pressed": `${value === chosen}`, onclick: () => choose(value) }, label);
  return html("div", { class: "choice" }, Object.entries(options).map(option));
}

export function failure(error) {
  const more = [error.detail, error.hint].filter(Boolean).join(" ");
  return html("p", { class: "failure", role: "alert" }, html("strong", {}, error.message), " ", more);
}

// A titled box. `draw` gets the rows of the report, unless the report has failed.
export function panel(title, report, draw, ...controls) {
  const notices = (report.notices ?? []).map((text) => html("p", { class: "notice" }, text));
  const id = title.toLowerCase().replaceAll(" ", "-");
  const head = html("div", { class: "head" }, html("h2", {}, title), !report.error && controls);
  return html("section", { id }, head, notices, report.error ? failure(report.error) : draw(report.rows));
}

const ROWS_MAX = 200;

// Each column is a title, a function from a row to its cell, and optionally a class.
export function table(rows, columns, ifEmpty) {
  if (rows.length === 0) return remark(ifEmpty);
  const head = columns.map(([title, , kind]) => html("th", { class: kind }, title));
  const cells = (row) => columns.map(([, cell, kind]) => html("td", { class: kind }, cell(row)));
  const body = rows.slice(0, ROWS_MAX).map((row) => html("tr", {}, cells(row)));
  const shown = html("table", {}, html("thead", {}, html("tr", {}, head)), html("tbody", {}, body));
  const more = rows.length > ROWS_MAX && remark(`The first ${ROWS_MAX} of ${rows.length} rows.`);
  return [html("div", { class: "scrolls" }, shown), more];
}

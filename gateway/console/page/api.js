// Calls to the node that has served the page.

async function call(route, body = {}) {
  const headers = { "Content-Type": "application/json", "X-Quorate-Console": "1" };
  const token = sessionStorage.getItem("token");
  if (token) headers.Authorization = `Bearer ${token}`;
  try {
    const request = { method: "POST", headers, body: JSON.stringify(body) };
    const answer = await fetch(`console/api/${route}`, { ...request, signal: AbortSignal.timeout(60_000) });
    const isJson = answer.headers.get("Content-Type")?.includes("json");
    const content = isJson ? await answer.json() : { message: await answer.text() };
    return answer.ok ? { ...content } : { error: content, needsLogin: answer.status === 401 };
  } catch {
    return { error: { message: "The node does not answer." }, isLost: true };
  }
}

export const identity = () => call("identity");

export async function logIn(credentials) {
  const answer = await call("login", credentials);
  if (answer.token) sessionStorage.setItem("token", answer.token);
  return answer;
}

export async function logOut() {
  await call("logout");
  sessionStorage.removeItem("token");
}

// Runs a statement. The result has either `error`, or `rows` as objects and `notices`.
export async function run(name, parameters = {}) {
  const answer = await call("run", { name, ...parameters });
  if (answer.error) return answer;
  const named = (row) => Object.fromEntries(answer.columns.map((column, at) => [column, row[at]]));
  return { rows: answer.rows.map(named), notices: answer.notices };
}

/** Projects with limits on real daemons, and requests with their tokens. */
import { expect } from "vitest";
import { waitFor, type ApiResponse, type Row, type TestDaemon } from "./daemon.ts";

/** Runs a command as the operator. @returns its output */
export async function operate(daemon: TestDaemon, line: string): Promise<string> {
  const { code, stdout, stderr } = await daemon.cli(line.split(" "));
  if (code !== 0) throw new Error(`${line}: ${code} ${stderr}`);
  return stdout;
}

export type Call = (
  at: number,
  method: string,
  path: string,
  body?: unknown,
) => Promise<ApiResponse>;

export const callsWith =
  (nodes: readonly TestDaemon[], token: string): Call =>
  async (at, method, path, body) => {
    const node = nodes[at]!;
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    const sent = body === undefined ? {} : { body: JSON.stringify(body) };
    const response = await node.fetch(node.url, path, { method, headers, ...sent });
    const text = await response.text();
    return { status: response.status, body: text === "" ? {} : (JSON.parse(text) as Row) };
  };

/** Creates a project and a token of it, and waits until all nodes know both. */
export async function addCustomer(
  nodes: readonly TestDaemon[],
  admin: Call,
  name: string,
  settings: Row,
) {
  expect(await admin(0, "POST", "/v1/projects", { name, ...settings })).toMatchObject({
    status: 201,
  });
  const made = await admin(0, "POST", "/v1/tokens", { name, project: name, role: "write" });
  const token = String(made.body["token"]);
  const call = callsWith(nodes, token);
  const isKnown = async (at: number) =>
    (await call(at, "GET", `/v1/projects/${name}`)).status === 200;
  for (const at of nodes.keys()) await waitFor(`the project at node ${at}`, () => isKnown(at));
  /** Changes limits, and waits until all nodes know them. */
  const limit = async (limits: Row) => {
    expect(await admin(0, "PUT", `/v1/projects/${name}`, limits)).toMatchObject({ status: 200 });
    for (const at of nodes.keys()) {
      await expect
        .poll(async () => (await call(at, "GET", `/v1/projects/${name}`)).body)
        .toMatchObject(limits);
    }
  };
  return { token, call, limit };
}

/** What a refusal by that limit looks like in `/v1`. */
export const refusedBy = (quota: string, more: Row = {}) => ({
  status: 429,
  body: { code: "quota_exceeded", quota, ...more },
});

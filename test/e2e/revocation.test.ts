/** What a token has obtained or opened in a sandbox is audited, and ends with that token. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

let daemon: TestDaemon;
const keys: Record<string, string> = {};
let found: Row;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  for (const name of ["admin", "first", "second"]) {
    const role = name === "admin" ? "admin" : "write";
    const made = await daemon.cli(["token", "create", "--name", name, "--role", role, "--e2b"]);
    keys[name] = /e2b_[0-9a-f]+/.exec(made.stdout)?.[0] ?? "";
  }
  const script = `
    const keys = ${JSON.stringify(keys)};
    const url = process.env.E2B_SANDBOX_URL;
    const api = (path, key, method = "GET") => fetch(url + path, { method, headers: { "x-api-key": key } });
    const network = { allowPublicTraffic: false };
    const first = await sdk.Sandbox.create("web", { apiKey: keys.first, network });
    const second = await sdk.Sandbox.connect(first.sandboxId, { apiKey: keys.second });
    const use = async (one, link) => ({
      command: await one.commands.run("true").then(() => "ok", (error) => error.name),
      link: (await fetch(link)).status,
      port: (await fetch(url + "/health", { headers: {
        "x-sandbox-id": one.sandboxId, "x-sandbox-port": "8080",
        "e2b-traffic-access-token": one.trafficAccessToken,
      } })).status,
    });
    const links = [await first.downloadUrl("/etc/passwd"), await second.downloadUrl("/etc/passwd")];
    const before = [await use(first, links[0]), await use(second, links[1])];
    const terminal = await first.pty.create({ cols: 80, rows: 24, onData() {}, timeoutMs: 0 });
    const events = await api("/v1/events", keys.first);
    const log = await api("/v1/sandboxes/" + first.sandboxId + "/log?follow=true", keys.first);
    const streams = Promise.allSettled([terminal.wait(), events.text(), log.text()]);
    await api("/v1/tokens/first", keys.admin, "DELETE");
    const ended = (await streams).map(({ status }) => status);
    const after = [await use(first, links[0]), await use(second, links[1])];
    const { items } = await (await api("/v1/audit?action=envd", keys.admin)).json();
    return { id: first.sandboxId, before, ended, after, items };`;
  const env = { E2B_API_URL: `${daemon.url}/e2b`, E2B_SANDBOX_URL: daemon.url };
  found = (await evaluateSdk(script, { env })) as Row;
});
afterAll(() => daemon.remove());

it("a revocation ends the token's envd token, traffic token and signed URLs, and no others", () => {
  const works = { command: "ok", link: 200, port: 200 };
  expect(found["before"]).toEqual([works, works]);
  expect(found["after"]).toEqual([{ command: "AuthenticationError", link: 401, port: 401 }, works]);
});

it("a revocation cuts off the token's terminals and streams", () => {
  expect(found["ended"]).toEqual(["rejected", "rejected", "rejected"]);
});

it("the audit trail names the caller and the program or file of requests to envd", () => {
  const rows = (found["items"] as Row[]).map(({ actor, action, subject, result, details }) => {
    expect(subject).toBe(found["id"]);
    return [actor, action, result, (details as Row)["object"]];
  });
  expect(rows).toContainEqual([
    "token:first",
    "POST envd/process.Process/Start",
    "ok",
    "/bin/bash",
  ]);
  expect(rows).toContainEqual(["token:second", "GET envd/files", "ok", "/etc/passwd"]);
  expect(rows).toContainEqual(["anonymous", "envd", "unauthorized", undefined]);
});

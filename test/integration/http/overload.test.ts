/**
 * Overloads the real listeners and application. The test holds the changes in progress and moves
 * the clock, so nothing depends on the machine's speed.
 */
import { once } from "node:events";
import { Agent, createServer, request, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, expect, it, onTestFinished } from "vitest";
import { QUEUE_LIMITS } from "../../../src/daemon/http/server/overload/queue.ts";
import { createReject } from "../../../src/daemon/http/server/overload/error-response.ts";
import { findProject } from "../../../src/daemon/http/server/overload/find-project.ts";
import { callerHeader } from "../../../src/daemon/http/kit/forwarded-caller.ts";
import { CALLER_HEADER } from "../../../src/daemon/http/kit/ports.ts";
import type { AccessToken } from "../../../src/domain/index.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { tokenHash } from "../../support/http-app.ts";
import { steppedClock } from "../../support/stepped-clock.ts";

const { running, runningMs, slow, waiting, waitMs } = QUEUE_LIMITS;

let shell: CliShell;
let agent: Agent;
let clock: ReturnType<typeof steppedClock>;
let started = 0;
let release = (): void => undefined;

beforeEach(async () => {
  [clock, agent, started] = [steppedClock(), new Agent(), 0];
  const released = new Promise<void>((resolve) => (release = resolve));
  // A change gets its response once its audit row is written, as if the disk stood still.
  const append = async ({ request_id }: { request_id: string }) => {
    if (request_id !== "held") return;
    started++;
    await released;
  };
  shell = await openCliShell({ clock, audit: { append } });
});

afterEach(async () => {
  release();
  agent.destroy();
  const closed = shell.close();
  clock.advance(1);
  await closed;
});

async function callApi(method: string, path: string, headers = {}, body?: string) {
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    request(shell.url + path, { method, headers, agent }, resolve)
      .on("error", reject)
      .end(body),
  );
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

async function metric(name: string): Promise<number> {
  const found = shell.fixture.deps.metrics.getSingleMetric(`templatecenter_http_requests_${name}`);
  return (await found!.get()).values.reduce((sum, { value }) => sum + value, 0);
}

/** Sends changes that stay in progress, and waits until all have arrived and none can start. */
async function occupy(count: number, headers = {}) {
  const send = () => callApi("POST", "/v1/gc", { "x-request-id": "held", ...headers });
  const statuses = Array.from({ length: count }, () => send().then(({ status }) => status, String));
  await expect.poll(() => started).toBe(running);
  await expect.poll(() => metric("waiting")).toBe(count - running);
  return { statuses };
}

async function overload(headers = {}) {
  const { statuses } = await occupy(slow + waiting, headers);
  for (let count = running; count <= slow; count += running) {
    await expect.poll(() => started).toBe(count);
    clock.advance(runningMs);
  }
  clock.advance(waitMs);
  return { statuses };
}

it("refuses with Retry-After in the error form of each API, and counts it", async () => {
  await overload();
  const e2b = { code: 429, error_code: "too_many_requests" };
  const forms = [
    ["/v1/gc", {}, { code: "too_many_requests", reason: "overloaded", instance: "mine" }],
    ["/e2b/sandboxes", {}, e2b],
    ["/sandboxes", { host: "api.sandbox.localhost" }, e2b],
    ["/cube/template", {}, { requestID: "mine", ret: { ret_code: 130_429 } }],
  ] as const;
  for (const [path, headers, body] of forms) {
    const response = await callApi("POST", path, { ...headers, "x-request-id": "mine" });
    expect(response).toMatchObject({ status: 429, headers: { "retry-after": "1" } });
    expect(JSON.parse(response.body)).toMatchObject(body);
    expect(response.headers["should-retry"]).toBe(body === e2b ? "true" : undefined);
  }
  expect((await callApi("POST", "/ui/templates")).body).toMatch(/^the node is overloaded/);
  expect((await callApi("GET", "/metrics")).body).toContain(
    'shed_total{door="tcp",kind="change"} 5',
  );
  expect(shell.fixture.logs.filter(({ level }) => level === "warn")).toHaveLength(1);
});

/** Issues tokens whose secrets are their names. */
function requireTokens(): void {
  const tokens = [
    { name: "acme", project: "acme" },
    { name: "globex", project: "globex" },
    { name: "revoked", project: "globex", revoked_at: "2026-01-01T00:00:00.000Z" },
    { name: "operator", role: "admin" },
  ].map((one) => ({ role: "write", token_id: one.name, ...one }) as AccessToken);
  Object.assign(shell.fixture.deps.auth, {
    tokens: [{ name: "api", sha256: tokenHash("chosen") }],
    issued: {
      isRequired: () => true,
      find: (hash: string) => tokens.find(({ name }) => tokenHash(name) === hash),
      isActive: () => true,
      used: () => undefined,
    },
  });
}

const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

it("serves a project while the operator's requests hang and are refused", async () => {
  requireTokens();
  await overload(bearer("operator"));
  const send = async (token: string) =>
    (await callApi("DELETE", "/v1/templates/missing", bearer(token))).status;
  expect(await send("operator")).toBe(429);
  expect(await send("globex")).toBe(404);
});

it("finds the project of a token, a forwarded caller, a sandbox and a sign-in", () => {
  requireTokens();
  const deps = {
    ...shell.fixture.deps,
    relay: { findOwner: (id: string) => (id === "sb-1" ? { project: "acme" } : undefined) },
    ui: { findVisitor: (cookies: string) => (cookies === "in" ? { project: "acme" } : undefined) },
  };
  const find = (headers: object, listener: "tcp" | "unix" | "member" = "tcp") => {
    const arrival = { request: { headers }, isForPort: "e2b-sandbox-id" in headers };
    return findProject(deps as never, arrival as never, listener);
  };
  const caller = { actor: "token:acme", role: "write", project: "acme" } as const;
  const forwarded = { [CALLER_HEADER]: callerHeader({ caller, from: "", via: "b" }) };
  for (const headers of [{ "x-api-key": "acme" }, { "e2b-sandbox-id": "sb-1" }, { cookie: "in" }]) {
    expect(find(headers)).toBe("acme");
  }
  expect(find(forwarded, "member")).toBe("acme");
  expect([find(bearer("operator")), find({}, "unix")]).toEqual([undefined, undefined]);
  const unknown = [{}, forwarded, bearer("revoked"), bearer("chosen"), { "e2b-sandbox-id": "x" }];
  for (const headers of unknown) expect(find(headers)).toBe("?");
  expect(find({ [CALLER_HEADER]: "damaged" }, "member")).toBe("?");
});

it("refuses requests for sandboxes in the forms that E2B's clients read", async () => {
  const refuse = createReject(shell.fixture.deps);
  const server = createServer((request, response) =>
    refuse({ request, response, path: "/cube/of-the-guest", isForPort: true }),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  expect(await (await fetch(url)).json()).toMatchObject({ code: 429 });
  const call = await fetch(url, { headers: { "connect-protocol-version": "1" } });
  expect(await call.json()).toMatchObject({ code: "resource_exhausted" });
});

it("serves resolves, probes, reads and the unix socket while it refuses changes", async () => {
  await overload();
  expect((await callApi("POST", "/v1/gc")).status).toBe(429);
  for (const path of ["/healthz", "/readyz", "/v1/templates"]) {
    expect((await callApi("GET", path)).status).toBe(200);
  }
  const json = { "content-type": "application/json" };
  const resolved = await callApi("POST", "/v1/resolve", json, '{"template_id":"unknown"}');
  expect(JSON.parse(resolved.body)).toMatchObject({ code: "template_not_found" });
  expect(await shell.run("gc")).toMatchObject({ code: 0 });
});

it("starts no refused request, and serves a command that has waited for the recovery", async () => {
  const { statuses } = await overload();
  const command = shell.run(`--server ${shell.url} gc`);
  await expect.poll(() => metric("shed_total")).toBeGreaterThan(0);
  clock.advance(waitMs);
  release();
  expect((await Promise.all(statuses)).filter((status) => status === 429)).toHaveLength(waiting);
  expect(started).toBe(slow);
  expect(await command).toMatchObject({ code: 0, err: expect.stringContaining("trying again") });
});

it("does not count requests that wait for their job", async () => {
  const count = slow + 2 * running;
  const { statuses } = await occupy(count, { prefer: "wait=60" });
  for (let expected = 2 * running; expected <= count; expected += running) {
    clock.advance(runningMs);
    await expect.poll(() => started).toBe(expected);
  }
  release();
  expect(new Set(await Promise.all(statuses))).toEqual(new Set([200]));
});

it("never starts a waiting request whose client has gone", async () => {
  await occupy(running + 10);
  agent.destroy();
  await expect.poll(() => metric("waiting")).toBe(0);
  release();
  expect((await callApi("POST", "/v1/gc")).status).toBe(200);
  expect(started).toBe(running);
});

/** Tests access tokens with roles over the real listeners, and what the audit trail has of them. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "undici";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createPageSessions } from "../../../src/daemon/http/page/page-sessions.ts";
import type { IssuedTokens } from "../../../src/daemon/http/kit/ports.ts";
import { listen, type Listening } from "../../../src/daemon/http/server/server.ts";
import { LIMITS, type AccessToken } from "../../../src/domain/index.ts";
import { createUi } from "../../../src/ui/index.ts";
import { createFakeService, type FakeService } from "../../support/fake-http-service.ts";
import {
  httpFixture,
  realClock,
  realRandom,
  tokenHash,
  type HttpFixture,
} from "../../support/http-app.ts";
import { pageDeps } from "../../support/ui-site.ts";

const TPL = "tpl-000000000000000000000001";
const FILE_TOKEN = "tc_of_the_file_0123";
const AT = "2026-01-02T03:04:05.000Z";
let issued: Map<string, AccessToken>;
let used: string[];
let isRequired: boolean;
let dir: string;
let service: FakeService;
let fixture: HttpFixture;
let server: Listening;

const issue = (name: string, more: Partial<AccessToken>): void => {
  const secret_sha256 = tokenHash(`tct_${name}`);
  const token = { token_id: name, name, created_at: AT, created_by: "socket", secret_sha256 };
  issued.set(secret_sha256, { ...token, role: "read", ...more });
};

beforeEach(async () => {
  issued = new Map();
  used = [];
  isRequired = true;
  for (const role of ["read", "write", "admin"] as const) issue(role, { role });
  issue("use", { role: "use", templates: ["web"] });
  issue("late", { expires_at: AT });
  issue("gone", { revoked_at: AT });
  const tokens: IssuedTokens = {
    isRequired: () => isRequired,
    find: (hash) => issued.get(hash),
    isActive: () => true,
    used: ({ name }) => void used.push(name),
  };
  const auth = { tokens: [{ name: "api", sha256: tokenHash(FILE_TOKEN) }], issued: tokens };
  service = createFakeService();
  const { services } = service;
  const { log } = httpFixture().deps;
  const signIns = createPageSessions({ auth, clock: realClock, random: realRandom });
  const common = { services, version: "1", clock: realClock, random: realRandom, log };
  const ui = createUi({ ...common, ...pageDeps(service), signIns });
  fixture = httpFixture({ services, auth, ui });
  dir = await mkdtemp(join(tmpdir(), "tc-access-"));
  const socketPath = join(dir, "s");
  const listenOptions = { app: fixture.app, host: "127.0.0.1", port: 0, socketPath };
  server = await listen({ ...listenOptions, log, clock: realClock });
});
afterEach(async () => {
  await server.close(0);
  await rm(dir, { recursive: true });
});

interface RequestOptions {
  readonly method?: string;
  readonly body?: unknown;
  readonly headers?: Record<string, string>;
}
const send = async (
  path: string,
  token?: string,
  { method = "GET", body, headers }: RequestOptions = {},
) => {
  const response = await fetch(server.url + path, {
    method,
    redirect: "manual",
    headers: {
      ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
      ...(body === undefined ? {} : { "content-type": "application/json" }),
      ...headers,
    },
    ...(body === undefined ? {} : { body: JSON.stringify(body) }),
  });
  const text = await response.text();
  const isJson = response.headers.get("content-type")?.includes("json") === true;
  const json = (isJson && text !== "" ? JSON.parse(text) : {}) as Record<string, unknown>;
  return { status: response.status, detail: String(json["detail"]), json, answer: response, text };
};
const post = { method: "POST" };
const rows = () => fixture.audit.map(({ actor, action, result }) => [actor, action, result]);

/** Replaces the server with that of a node that knows of no token. */
async function serveBehind(catchUp: () => Promise<void>): Promise<void> {
  isRequired = false;
  const { auth, log } = fixture.deps;
  const { app } = httpFixture({ auth: { ...auth, tokens: [] }, catchUp });
  const socketPath = join(dir, "behind");
  await server.close(0);
  server = await listen({ app, host: "127.0.0.1", port: 0, socketPath, log, clock: realClock });
}

describe("a request over TCP", () => {
  it("needs a token, also for reading, but not for probes and metrics", async () => {
    expect(await send("/v1/templates")).toMatchObject({
      status: 401,
      detail: "requests over TCP need a bearer token",
    });
    const request = { ...post, body: { template_id: TPL } };
    expect((await send("/v1/resolve", undefined, request)).status).toBe(401);
    expect((await send("/v1/resolve", "tct_read", request)).status).toBe(200);
    for (const path of ["/healthz", "/readyz", "/metrics", "/v1/openapi.json"]) {
      expect([path, (await send(path)).status]).toEqual([path, 200]);
    }
    expect(rows()).toEqual([
      ["anonymous", "GET /v1/templates", "unauthorized"],
      ["anonymous", "POST /v1/resolve", "unauthorized"],
    ]);
  });

  it.each(["tct", "e2b"])(
    "has only the role of its %s token, also at a node that has not heard of any token yet",
    async (prefix) => {
      const token = `${prefix}_${"1".repeat(40)}`;
      issued.set(tokenHash(token), issued.get(tokenHash("tct_read"))!);
      await serveBehind(async () => void (isRequired = true));
      expect((await send("/v1/jobs/job-1/cancel", token, post)).status).toBe(403);
    },
  );

  it("asks the members only once about a key that a cluster without tokens ignores", async () => {
    let asked = 0;
    await serveBehind(async () => void (asked += 1));
    for (const key of ["any", `e2b_${"0".repeat(40)}`, `e2b_${"0".repeat(40)}`])
      expect((await send("/v1/templates", key)).status).toBe(200);
    expect(asked).toBe(1);
  });

  it("may carry the token as X-API-Key, as E2B's SDKs send it", async () => {
    const headers = { "x-api-key": "tct_read" };
    expect((await send("/v1/templates", undefined, { headers })).status).toBe(200);
    const wrong = { "x-api-key": "e2b_00" };
    expect((await send("/v1/templates", undefined, { headers: wrong })).status).toBe(401);
    expect((await send("/v1/jobs/job-1/cancel", FILE_TOKEN, post)).status).toBe(202);
    expect(used).toEqual(["read"]);
  });

  it.each([
    ["tct_late", "the token late expired on 2026-01-02T03:04:05Z"],
    ["tct_gone", "the token gone was revoked on 2026-01-02T03:04:05Z"],
    ["tct_foreign", "the token is unknown"],
    ["%00", "the token is unknown"],
  ])("with %s is refused: %s", async (token, detail) => {
    expect(await send("/v1/templates", token)).toMatchObject({ status: 401, detail });
    const basic = { headers: { authorization: "Basic dDp0" } };
    expect((await send("/v1/templates", undefined, basic)).status).toBe(401);
  });

  it("is refused with the needed role if the token's is too small", async () => {
    const rejections = [
      ["read", "POST", "/v1/sandboxes", "use"],
      ["read", "GET", "/v1/sandboxes/sb-1/files?path=/a", "use"],
      ["use", "DELETE", `/v1/templates/${TPL}`, "write"],
      ["write", "POST", "/v1/cluster/join-tokens", "admin"],
      ["write", "GET", "/v1/audit", "admin"],
      ["write", "GET", "/v1/tokens", "admin"],
    ] as const;
    for (const [role, method, path, needed] of rejections) {
      expect(await send(path, `tct_${role}`, { method })).toMatchObject({
        status: 403,
        detail: `this needs the role ${needed}, and token:${role} has the role ${role}`,
        json: { role_needed: needed },
      });
    }
    expect(service.calls).toEqual([]);
    expect(fixture.audit.map(({ result }) => result)).toEqual(rejections.map(() => "forbidden"));
    expect(fixture.audit.map(({ subject }) => subject)).toEqual(["", "sb-1", TPL, "", "", ""]);
    expect((await send("/v1/audit", "tct_admin")).status).toBe(200);
  });

  it("waits after too many wrong tokens, but access tokens from that address go on", async () => {
    expect((await send("/v1/templates", "tct_read")).status).toBe(200);
    for (let time = 0; time < LIMITS.wrongTokensPerMinute; time++) {
      expect((await send("/v1/templates", `guess-${time}`)).status).toBe(401);
    }
    expect((await send("/v1/templates", "guess-more")).status).toBe(429);
    // The configured token may be one that can be guessed.
    expect((await send("/v1/templates", FILE_TOKEN)).status).toBe(429);
    expect((await send("/v1/templates", "tct_write")).status).toBe(200);
    expect((await send("/v1/templates", "tct_read")).status).toBe(200);
    // Equal denials share one row.
    expect(rows()).toEqual([
      ["anonymous", "GET /v1/templates", "unauthorized"],
      ["anonymous", "GET /v1/templates", "too_many_requests"],
    ]);
    expect(JSON.stringify([fixture.audit, fixture.logs])).not.toMatch(/guess-|tct_/);
  });

  it("has its own event streams, whatever another token has open", async () => {
    const ended = new AbortController();
    const open = async (token: string) => {
      const headers = { authorization: `Bearer ${token}` };
      return fetch(`${server.url}/v1/events`, { headers, signal: ended.signal });
    };
    const streams = await Promise.all(
      Array.from({ length: LIMITS.eventStreams }, () => open("tct_read")),
    );
    expect((await open("tct_read")).status).toBe(429);
    expect((await open("tct_write")).status).toBe(200);
    expect(streams.filter(({ ok }) => ok)).toHaveLength(LIMITS.eventStreams);
    ended.abort();
  });

  it("has its own idempotency keys", async () => {
    const remove = async (token: string, id: string) => {
      const headers = { authorization: `Bearer ${token}`, "idempotency-key": "1" };
      const response = await fetch(`${server.url}/v1/sandboxes/${id}`, {
        method: "DELETE",
        headers,
      });
      return [response.status, response.headers.get("idempotency-replayed")];
    };
    service.sandboxes.push({ ...service.sandboxes[0]!, sandbox_id: "sb-other" });
    expect(await remove("tct_write", "sb-1")).toEqual([204, null]);
    expect(await remove("tct_admin", "sb-other")).toEqual([204, null]);
    expect(await remove("tct_write", "sb-1")).toEqual([204, "true"]);
  });

  it("through the unix socket needs no token", async () => {
    const client = new Client("http://localhost", { socketPath: join(dir, "s") });
    const { statusCode, body } = await client.request({ path: "/v1/tokens", method: "GET" });
    await body.dump();
    await client.close();
    expect(statusCode).toBe(200);
  });
});

it("a token for running sandboxes works only in those that it has started", async () => {
  const [own] = service.sandboxes;
  service.sandboxes.push({ ...own!, sandbox_id: "sb-own", token_id: "use" });
  const remove = { method: "DELETE" };
  expect(await send(`/v1/sandboxes/${own!.sandbox_id}`, "tct_use", remove)).toMatchObject({
    status: 403,
    detail: expect.stringContaining("did not start") as string,
  });
  expect((await send(`/v1/sandboxes/${own!.sandbox_id}`, "tct_use")).status).toBe(200);
  const log = `/v1/sandboxes/${own!.sandbox_id}/log`;
  expect((await send(log, "tct_use")).status).toBe(403);
  expect((await send("/v1/sandboxes/sb-own", "tct_use", remove)).status).toBe(204);
  expect(service.calls.at(-1)?.context?.caller).toMatchObject({ role: "use", token_id: "use" });
  expect(fixture.audit.at(-1)?.details).toMatchObject({ token_id: "use", from: "127.0.0.1" });
});

it("reads inside sandboxes are in the audit trail, with the file", async () => {
  await send("/v1/sandboxes/sb-1/files?path=/etc/shadow", "tct_write");
  expect(fixture.audit.at(-1)).toMatchObject({
    actor: "token:write",
    action: "GET /v1/sandboxes/{id}/files",
    subject: "sb-1",
    details: { object: "/etc/shadow" },
  });
});

describe("tokens", () => {
  it("are created, listed and revoked, and invalid requests are explained", async () => {
    const make = (body: unknown) => send("/v1/tokens", "tct_admin", { ...post, body });
    const made = await make({ role: "use", name: "sdk", templates: ["py-*"], ttl_seconds: 60 });
    expect([made.status, made.json["token"]]).toEqual([201, "tct_secret"]);
    expect((await send("/v1/tokens", "tct_admin")).json).toMatchObject({ required: true });
    expect((await send("/v1/tokens/sdk", "tct_admin", { method: "DELETE" })).status).toBe(204);
    for (const [body, field] of [
      [{}, "/role"],
      [{ role: "root" }, "/role"],
      [{ role: "read", templates: ["web"] }, "/templates"],
      [{ role: "use", templates: ["a b"] }, "/templates/0"],
      [{ role: "read", ttl_seconds: 0 }, "/ttl_seconds"],
      [{ role: "read", name: "a b" }, "/name"],
    ] as const) {
      const { status, json } = await make(body);
      expect([status, json["errors"]]).toMatchObject([400, [{ pointer: field }]]);
    }
  });

  it("are never kept with an Idempotency-Key", async () => {
    const headers = { "idempotency-key": "k" };
    await send("/v1/tokens", "tct_admin", { ...post, body: { role: "read" }, headers });
    expect(fixture.idempotencyKeys()).toEqual([]);
  });
});

describe("the page", () => {
  const html = { accept: "text/html" };
  const signIn = async (token: string) => {
    const opened = await send("/ui/sign-in", undefined, { headers: html });
    const session = opened.answer.headers.getSetCookie()[0]?.split(";")[0] ?? "";
    const csrf = /name="csrf_token" value="(\w+)"/.exec(opened.text)?.[1] ?? "";
    const response = await fetch(`${server.url}/ui/sign-in`, {
      method: "POST",
      redirect: "manual",
      headers: { cookie: session, origin: server.url },
      body: new URLSearchParams({ csrf_token: csrf, api_token: token }),
    });
    const cookies = response.headers.getSetCookie().map((one) => one.split(";")[0]);
    return { cookie: [session, ...cookies].join("; "), csrf, status: response.status };
  };
  const open = (path: string, cookie = "") =>
    send(path, undefined, { headers: { ...html, cookie } });

  it("asks visitors to sign in before they can read", async () => {
    const away = await open("/ui/templates?status=READY");
    expect([away.status, away.answer.headers.get("location")]).toEqual([
      303,
      "/ui/sign-in?next=%2Fui%2Ftemplates%3Fstatus%3DREADY",
    ]);
    expect((await send("/ui/stream?page=/ui/")).status).toBe(401);
    expect((await open("/ui/sign-in")).text).toContain("requires a token from everybody");
  });

  it("offers what the role allows, and refuses the rest", async () => {
    const { cookie, csrf } = await signIn("tct_use");
    const page = await open(`/ui/templates/${TPL}`, cookie);
    expect(page.text).toContain(`href="/ui/templates/${TPL}/run"`);
    expect(page.text).not.toContain(`href="/ui/templates/${TPL}/protect"`);
    expect((await open(`/ui/templates/${TPL}/run`, cookie)).text).toMatch(/<button type="submit"/);
    const protect = await open(`/ui/templates/${TPL}/protect`, cookie);
    expect(protect.text).toContain("this needs the role write, and token:use has the role use");
    expect(protect.text).not.toMatch(/<button type="submit"/);
    const sent = await fetch(`${server.url}/ui/templates/${TPL}/protect`, {
      method: "POST",
      headers: { cookie, origin: server.url },
      body: new URLSearchParams({ csrf_token: csrf }),
    });
    expect(sent.status).toBe(403);
    expect(service.calls).toEqual([]);
    expect((await open("/ui/audit", cookie)).status).toBe(403);
  });

  it("keeps the cluster's webhooks and projects from the role write", async () => {
    const { cookie, csrf } = await signIn("tct_write");
    for (const path of ["/ui/webhooks", "/ui/tokens", "/ui/audit"])
      expect((await open(path, cookie)).status).toBe(403);
    expect((await open("/ui/volumes", cookie)).text).not.toContain('href="/ui/webhooks"');
    for (const path of ["/ui/new-webhook", "/ui/webhooks/ci/delete", "/ui/new-project"]) {
      const body = new URLSearchParams({ csrf_token: csrf, name: "ci", url: "https://ci.example" });
      const headers = { cookie, origin: server.url };
      expect((await fetch(server.url + path, { method: "POST", headers, body })).status).toBe(403);
    }
    expect(service.calls).toEqual([]);
  });

  it("ends a sign-in when its token is revoked", async () => {
    const { cookie } = await signIn("tct_read");
    expect((await open("/ui/", cookie)).status).toBe(200);
    issue("read", { role: "read", revoked_at: AT });
    expect((await open("/ui/", cookie)).status).toBe(303);
    expect((await signIn("tct_read")).status).toBe(401);
  });

  it("shows a new token once, lists tokens, and searches the audit trail", async () => {
    const { cookie, csrf } = await signIn("tct_admin");
    const make = (fields: Record<string, string>) =>
      fetch(`${server.url}/ui/tokens/new`, {
        method: "POST",
        headers: { cookie, origin: server.url },
        body: new URLSearchParams({ csrf_token: csrf, ...fields }),
      });
    const made = await make({ role: "use", templates: "web\npy-*", ttl_seconds: "86400" });
    expect([made.status, await made.text()]).toMatchObject([
      200,
      expect.stringContaining("tct_secret"),
    ]);
    expect(service.calls.at(-1)?.argument).toEqual({
      role: "use",
      templates: ["web", "py-*"],
      ttl_seconds: 86_400,
    });
    expect((await make({ role: "read", templates: "web" })).status).toBe(400);
    expect((await open("/ui/tokens", cookie)).text).toContain("python-*");
    const trail = await open("/ui/audit?actor=ci", cookie);
    expect(trail.text).toContain("POST /v1/sandboxes");
    expect(trail.text).toContain("No response from node-b");
    expect((await open("/ui/audit?since=soon", cookie)).status).toBe(400);
  });
});

it("without access tokens, the token of the file is needed for reading too", async () => {
  isRequired = false;
  issued.clear();
  expect((await send("/v1/templates")).status).toBe(401);
  expect((await send("/v1/tokens")).status).toBe(401);
  expect((await send("/v1/tokens", FILE_TOKEN)).status).toBe(200);
  expect((await send("/ui/", undefined, { headers: { accept: "text/html" } })).status).toBe(303);
});

/** Tests the page of a daemon with tokens over its real listeners. */
import { Hono } from "hono";
import { afterEach, beforeEach, expect, it } from "vitest";
import { listen, type Listening } from "../../../src/daemon/http/server/server.ts";
import { createServicesFor } from "../../../src/daemon/http/scope/views.ts";
import { createPageApi } from "../../../src/daemon/http/page/page-api.ts";
import { createPageSessions } from "../../../src/daemon/http/page/page-sessions.ts";
import { LIMITS } from "../../../src/domain/index.ts";
import { createUi } from "../../../src/ui/index.ts";
import { createFakeService, type FakeService } from "../../support/fake-http-service.ts";
import {
  READER_AND_ADMIN,
  httpFixture,
  realClock,
  realRandom,
  tokenHash,
  type HttpFixture,
} from "../../support/http-app.ts";
import { openForm } from "../../support/ui-form.ts";
import { pageDeps } from "../../support/ui-site.ts";

const TOKEN = "tc_right_0123456789";
const SECRET = "hunter2-hunter2";
const TPL = "tpl-000000000000000000000001";
const auth = { ...READER_AND_ADMIN, tokens: [{ name: "ci", sha256: tokenHash(TOKEN) }] };

let service: FakeService;
let fixture: HttpFixture;
let server: Listening;
let ui: Hono;
/** Sends requests over the socket like a browser, so that forms can be opened. */
let site: Hono;

beforeEach(async () => {
  service = createFakeService();
  const { services } = service;
  const signIns = createPageSessions({ auth, clock: realClock, random: realRandom });
  const { log } = httpFixture().deps;
  Object.assign(services.templates, {
    storedRequest: () => ({ containers: [{ envs: [{ key: "DB_PASSWORD", value: SECRET }] }] }),
    givenValues: () => [SECRET],
  });
  const servicesFor = createServicesFor(services);
  const common = {
    services,
    servicesFor,
    version: "1",
    clock: realClock,
    random: realRandom,
    log,
  };
  const api = createPageApi({
    services,
    fetch: (...call) => fixture.app.fetch(...call),
    findPolicy: (...route) => fixture.app.findPolicy(...route),
  });
  ui = createUi({ ...pageDeps(service), ...common, api, signIns });
  fixture = httpFixture({ services, auth, ui });
  server = await listen({ app: fixture.app, host: "127.0.0.1", port: 0, log, clock: realClock });
  site = new Hono();
  site.all("*", async ({ req }) => {
    const { pathname, search } = new URL(req.url);
    const headers = { ...req.header(), origin: server.url };
    const body = req.method === "POST" ? { body: await req.text() } : {};
    return fetch(server.url + pathname + search, {
      method: req.method,
      headers,
      redirect: "manual",
      ...body,
    });
  });
});
afterEach(async () => {
  await server.close(1_000);
});

const readCookie = (response: Response): string =>
  response.headers.getSetCookie().find((one) => one.includes("-signin=")) ?? "";
const readText = async (path: string, cookie = "") =>
  (await site.request(path, { headers: { accept: "text/html", cookie } })).text();
const signIn = async (token: string, next = "") => {
  const opened = await openForm(site, `/ui/sign-in?next=${encodeURIComponent(next)}`);
  return opened.send({ api_token: token });
};

const signInAs = async (token: string) => readCookie(await signIn(token)).split(";")[0] ?? "";

it("leads to the sign-in, and then shows the role read a reason instead of a button", async () => {
  const path = `/ui/templates/${TPL}/run`;
  const { status, headers } = await site.request(path, { headers: { accept: "text/html" } });
  expect([status, headers.get("location")]).toEqual([
    303,
    `/ui/sign-in?next=${encodeURIComponent(path)}`,
  ]);
  const requested = await readText(path, await signInAs("reader"));
  expect(requested).toContain("this needs the role use, and token:reader has the role read");
  expect(requested).not.toMatch(/<button type="submit"/);
});

it("hides values of the environment from the role read, in pages and their streams", async () => {
  const reader = await signInAs("reader");
  const said = { status: "FAILED", error_message: `the guest wrote ${SECRET}` } as const;
  service.updateJob("job-1", said);
  const pages = [`/ui/templates/${TPL}`, "/ui/jobs/job-1"];
  for (const page of pages) {
    const text = await readText(page, reader);
    expect(text).toContain("(hidden)");
    expect(text).not.toContain(SECRET);
  }
  const pair = await signInAs(TOKEN);
  for (const page of pages) expect(await readText(page, pair)).toContain(SECRET);
  const streamed = async (cookie: string): Promise<string> => {
    const stop = new AbortController();
    const url = `${server.url}/ui/stream?page=/ui/jobs/job-1`;
    const response = await fetch(url, { headers: { cookie }, signal: stop.signal });
    const body = response.body!.getReader();
    let text = "";
    while (!text.includes("</main>")) {
      text += Buffer.from((await body.read()).value ?? []).toString();
    }
    stop.abort();
    return text;
  };
  expect(await streamed(reader)).not.toContain(SECRET);
  expect(await streamed(pair)).toContain(SECRET);
});

it("serves a page's JSON to a visitor who is signed in, as the API would to that token", async () => {
  service.updateJob("job-1", { status: "FAILED", error_message: `the guest wrote ${SECRET}` });
  const cookie = await signInAs("reader");
  const [, link = ""] = /href="([^"]+)">JSON/.exec(await readText("/ui/jobs/job-1", cookie)) ?? [];
  expect(JSON.parse(await readText(link, cookie))).toMatchObject({
    job_id: "job-1",
    error_message: "the guest wrote (hidden)",
  });
  expect((await site.request(link)).status).toBe(401);
});

it("ends a page's stream when its visitor signs out in another tab", async () => {
  const cookie = await signInAs(TOKEN);
  const stream = await fetch(`${server.url}/ui/stream`, { headers: { cookie } });
  await (await openForm(site, "/ui/sign-in", cookie)).send();
  expect(await stream.text()).toContain("event: ping");
});

it("refuses every form without a session, and changes nothing", async () => {
  const open = ["/sign-in", "/sign-out", "/settings"];
  const paths = ui.routes
    .filter(({ method, path }) => method === "POST" && !open.includes(path))
    .map(({ path }) => path.replaceAll(/:\w+/g, TPL));
  expect(paths.length).toBeGreaterThan(12);
  for (const path of new Set(paths)) {
    const response = await site.request(`/ui${path}`, { method: "POST", body: "" });
    expect([path, response.status]).toEqual([path, 401]);
    expect(await response.text()).toContain("Sign in with the node");
  }
  expect(service.calls).toEqual([]);
  expect(fixture.audit.at(-1)).toMatchObject({ actor: "anonymous", result: "unauthorized" });
});

it("accepts forms after signing in, and names the user in the audit log", async () => {
  const response = await signIn(TOKEN, `/ui/templates/${TPL}/run`);
  expect([response.status, response.headers.get("location")]).toEqual([
    303,
    `/ui/templates/${TPL}/run`,
  ]);
  const cookie = readCookie(response);
  expect(cookie).toMatch(/HttpOnly/);
  expect(cookie).toMatch(/SameSite=Strict/);
  expect(cookie).toMatch(/Path=\/ui/);
  expect(cookie).not.toContain(TOKEN);
  const pair = cookie.split(";")[0] ?? "";
  expect(await readText("/ui/", pair)).toContain("You are signed in as ci");
  const opened = await openForm(site, `/ui/templates/${TPL}/run`, pair);
  expect((await opened.send()).status).toBe(303);
  expect(service.calls.map(({ name }) => name)).toEqual(["runSandbox"]);
  expect(service.calls[0]?.context?.actor).toBe("token:ci");
  expect(fixture.audit.map(({ actor, action, result }) => [actor, action, result])).toEqual([
    ["token:ci", "POST /ui/sign-in", "ok"],
    ["token:ci", "POST /v1/sandboxes", "ok"],
  ]);

  // The cookie is only valid for the page. The API needs tokens.
  const api = { method: "POST", headers: { cookie: pair } };
  expect((await site.request("/v1/jobs/job-1/cancel", api)).status).toBe(401);

  const out = await openForm(site, "/ui/sign-in", pair);
  const left = await out.send();
  expect(left.headers.get("location")).toBe("/ui/sign-in");
  expect(readCookie(left)).toMatch(/Max-Age=0/);
  // A kept cookie is useless after signing out.
  expect((await (await openForm(site, "/ui/sign-in", pair)).send()).status).toBe(401);
  expect(await readText("/ui/sign-in", pair)).toContain("Your session has ended");
});

it("reports a wrong token, limits the number of attempts, and never shows a token", async () => {
  for (let time = 0; time < LIMITS.wrongTokensPerMinute; time += 1) {
    const response = await signIn("tc_wrong_token");
    expect([response.status, readCookie(response)]).toEqual([401, ""]);
    const text = await response.text();
    expect(text).toContain("The token is unknown.");
    expect(text).not.toContain("tc_wrong_token");
  }
  const response = await signIn(TOKEN);
  expect([response.status, readCookie(response)]).toEqual([429, ""]);
  expect(await response.text()).toContain("Too many wrong tokens from this address");
  expect(fixture.audit.at(-1)).toMatchObject({ result: "too_many_requests" });
  expect(JSON.stringify([fixture.audit, fixture.logs])).not.toMatch(/tc_wrong|tc_right/);
});

it.each(["https://evil.example/", "//evil.example", "/ui//evil.example", "/v1/jobs", "/ui/\\x"])(
  "leads nobody to %s after the sign-in",
  async (next) => {
    expect((await signIn(TOKEN, next)).headers.get("location")).toBe("/ui/");
  },
);

it("requires the form's own token for signing in and out", async () => {
  const opened = await openForm(site, "/ui/sign-in");
  const forged = await opened.send({ api_token: TOKEN, csrf_token: "0".repeat(32) });
  expect([forged.status, readCookie(forged)]).toEqual([403, ""]);
});

/** Three nodes with one API token behave as one server behind a load balancer. */
import { once } from "node:events";
import { type IncomingMessage, createServer, request as send } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { createClient, findTarget } from "../../src/client/api/client.ts";
import { createRestartRetry } from "../../src/client/api/retry.ts";
import { SILENT_IO } from "../../src/client/library/connection.ts";
import { API_TOKEN, SecretFile, joinAll, startBalancer } from "../support/balancer.ts";
import type { Balancer } from "../support/balancer.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";

let files: SecretFile[];
let nodes: [TestDaemon, TestDaemon, TestDaemon];
let balancer: Balancer;

async function startNodes(): Promise<void> {
  files = await Promise.all([0, 1, 2].map(() => SecretFile.create(API_TOKEN)));
  const start = async (index: number) => {
    const flags = ["--node-id", `n${index}`, "--api-token-file", files[index]!.path];
    const node = await TestDaemon.make("rootfs", [
      ...flags,
      "--p2p-listen",
      "/ip4/127.0.0.1/tcp/0",
    ]);
    await node.start();
    return node;
  };
  nodes = await Promise.all([start(0), start(1), start(2)]);
  await joinAll(nodes);
  balancer = await startBalancer(nodes);
}

async function removeNodes(): Promise<void> {
  balancer.close();
  await Promise.all([...nodes, ...files].map((one) => one.remove()));
}

interface Call {
  readonly url?: string;
  readonly token?: string;
  readonly key?: string;
  readonly attempt?: number;
  readonly body?: Row;
}

async function call(
  line: string,
  { url = balancer.url, token = API_TOKEN, key, attempt, body }: Call = {},
) {
  const [method, path] = line.split(" ");
  const response = await fetch(`${url}${path}`, {
    method,
    body: JSON.stringify(body),
    headers: {
      authorization: `Bearer ${token}`,
      "content-type": "application/json",
      ...(key && { "idempotency-key": key }),
      ...(attempt && { "idempotency-attempt": String(attempt) }),
    },
  });
  const isReplay = response.headers.has("idempotency-replayed");
  return {
    status: response.status,
    isReplay,
    body: JSON.parse((await response.text()) || "{}") as Row,
  };
}

async function inTurn<T>(count: number, work: () => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  while (results.length < count) results.push(await work());
  return results;
}

/** Follows no redirects, and keeps cookies. */
function openBrowser() {
  const cookies = new Map<string, string>();
  const send = async (path: string, form?: Record<string, string>) => {
    const cookie = [...cookies].map((pair) => pair.join("=")).join("; ");
    const response = await fetch(`${balancer.url}/ui${path}`, {
      redirect: "manual",
      headers: { cookie, accept: "text/html", ...(form && { origin: balancer.url }) },
      ...(form && { method: "POST", body: new URLSearchParams(form) }),
    });
    for (const line of response.headers.getSetCookie()) {
      const [, name = "", value = ""] = /^([^=]+)=([^;]*)/.exec(line) ?? [];
      cookies.set(name, value);
    }
    return { status: response.status, text: await response.text() };
  };
  const submit = async (path: string, fields: Record<string, string>, action = path) => {
    const hidden = (await send(path)).text.matchAll(/type="hidden" name="(\w+)" value="([^"]*)"/g);
    const own = Object.fromEntries([...hidden].map(([, name = "", value = ""]) => [name, value]));
    return (await send(action, { ...own, ...fields })).status;
  };
  const isSignedIn = async () => (await send("/sign-in")).text.includes("Sign out");
  return { send, submit, isSignedIn };
}

/** Wrong tokens from the balancer's address do not block the token. */
async function rotateToken(): Promise<void> {
  const next = `${API_TOKEN}6`;
  const statuses = (token: string) =>
    inTurn(3, async () => (await call("GET /v1/tokens", { token })).status);
  await inTurn(10, () => statuses(next));
  expect(await statuses(next)).toEqual([429, 429, 429]);
  await Promise.all(files.map((file) => file.replace(`${API_TOKEN}\n${next}\n`)));
  await Promise.all(nodes.map((node) => node.says("api_token_file has changed")));
  expect([...(await statuses(API_TOKEN)), ...(await statuses(next))]).toEqual(Array(6).fill(200));
}

/** A node forwards requests to one whose file has another token, or none. */
async function forwardAcrossTokens(): Promise<void> {
  await Promise.all([files[1]!.replace("x".repeat(32)), files[2]!.replace("")]);
  await waitFor("the old token to end", async () => {
    return (await call("GET /v1/tokens", { url: nodes[1].url })).status !== 200;
  });
  for (const nodeId of ["n1", "n2"]) {
    const forwarded = await call(`GET /v1/nodes/${nodeId}/sandbox-configs?ids=x`, {
      url: nodes[0].url,
    });
    expect(forwarded.status).toBe(200);
  }
  expect((await call("GET /v1/tokens", { url: nodes[2].url })).status).toBe(200);
}

/** A browser and a key continue at another node when theirs has died. */
async function loseNode(): Promise<void> {
  const browser = openBrowser();
  balancer.continueAt(1);
  await browser.send("/");
  await nodes[1].kill();
  expect((await browser.send("/sign-in")).status).toBe(200);
  expect(await browser.submit("/sign-in", { api_token: API_TOKEN })).toBe(303);
  expect(await inTurn(2, browser.isSignedIn)).toEqual([true, true]);
  const create = () => call("POST /v1/projects", { key: "three", body: { name: "later" } });
  expect(await inTurn(2, create)).toMatchObject([{ status: 201 }, { status: 201, isReplay: true }]);
}

it("clients keep working while the token is replaced and a node dies", async () => {
  await startNodes();
  onTestFinished(removeNodes);
  await rotateToken();
  await forwardAcrossTokens();
  await loseNode();
});

describe("healthy nodes", () => {
  beforeAll(startNodes);
  afterAll(removeNodes);

  it("an idempotency key holds at every node", async () => {
    const create = (name: string) => call("POST /v1/projects", { key: "one", body: { name } });
    const [first, ...repeated] = await inTurn(4, () => create("acme"));
    expect(first).toMatchObject({ status: 201, isReplay: false });
    expect(repeated).toEqual(Array(3).fill({ ...first, isReplay: true }));
    for (const { body } of await inTurn(3, () => create("other")))
      expect(body["code"]).toBe("idempotency_mismatch");
  });

  it("of simultaneous requests with one key at most one runs", async () => {
    const create = () => call("POST /v1/projects", { key: "two", body: { name: "twice" } });
    const results = [...(await Promise.all([create(), create(), create()])), await create()];
    expect(results.filter(({ status, isReplay }) => status === 201 && !isReplay)).toHaveLength(1);
    for (const { body } of results.filter(({ status }) => status !== 201))
      expect(body["code"]).toBe("idempotency_in_progress");
  });

  it("a deletion whose response is lost spares a successor, at whichever node it is repeated", async () => {
    const [first, second] = nodes;
    const params = { name: "reused" };
    await call("POST /v1/networks", { url: first.url, body: params });
    let isLost = false;
    const proxy = createServer((request, response) => {
      const losesResponse = request.method === "DELETE" && !isLost;
      const { url: path, method, headers } = request;
      const onResponse = async (answer: IncomingMessage) => {
        if (!losesResponse)
          return answer.pipe(response.writeHead(answer.statusCode!, answer.headers));
        isLost = true;
        await call("POST /v1/networks", { url: second.url, body: params });
        return response.destroy();
      };
      const upstream = (isLost ? second : first).url + path!;
      request.pipe(send(upstream, { method, headers }, (answer) => void onResponse(answer)));
    }).listen(0, "127.0.0.1");
    await once(proxy, "listening");
    const server = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const target = await findTarget({ env: {} }, { server, token: API_TOKEN });
    const client = createClient(target, undefined, createRestartRetry(SILENT_IO));
    onTestFinished(() => {
      client.close();
      proxy.close();
    });
    await client.call("GET /v1/networks/{name}", { params });
    await client.call("DELETE /v1/networks/{name}", { params });
    expect(isLost).toBe(true);
    expect((await call("GET /v1/networks/reused", { url: second.url })).status).toBe(200);
  });

  it("a later attempt of a deletion runs only if no node has begun an earlier attempt", async () => {
    const [first, second] = nodes;
    const remove = (key: string, attempt: number, { url }: TestDaemon) =>
      call("DELETE /v1/networks/later", { url, key, attempt });
    expect((await remove("begun", 1, first)).status).toBe(404);
    await call("POST /v1/networks", { url: second.url, body: { name: "later" } });
    expect((await remove("begun", 2, second)).body["code"]).toBe("idempotency_outcome_unknown");
    expect(await remove("unseen", 2, second)).toMatchObject({ status: 204, isReplay: false });
    const keyless = await call("DELETE /v1/networks/later", { attempt: 2 });
    expect(keyless.body["code"]).toBe("invalid_request");
  });

  it("at their own addresses the nodes keep their keys apart", async () => {
    for (const { url } of nodes) {
      const collected = await call("POST /v1/gc", { url, key: "nightly", body: {} });
      expect(collected).toMatchObject({ status: 200, isReplay: false });
    }
  });

  it("a sign-in to the page holds at every node, until the sign-out", async () => {
    const browser = openBrowser();
    expect(await browser.submit("/sign-in", { api_token: "wrong" })).toBe(401);
    expect(await browser.submit("/sign-in", { api_token: API_TOKEN })).toBe(303);
    expect(await inTurn(3, browser.isSignedIn)).toEqual([true, true, true]);
    expect(await inTurn(3, openBrowser().isSignedIn)).toEqual([false, false, false]);
    expect(await browser.submit("/sign-in", {}, "/sign-out")).toBe(303);
    expect(await inTurn(3, browser.isSignedIn)).toEqual([false, false, false]);
  });
});

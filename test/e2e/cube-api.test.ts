/** A project's real sandbox, used through another node as CubeSandbox's SDKs do it. */
import { once } from "node:events";
import { request, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from "vitest";
import { addCustomer, callsWith, type Call } from "../support/customers.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";

const LIFETIME_S = 7_200;
/** Prints the head of each request to port 81, and keeps the connection open. */
const ECHO = `#!/bin/sh
printf 'HTTP/1.1 200 OK\\r\\n\\r\\n'
while read -r line && [ \${#line} -gt 1 ]; do echo "$line"; done
echo END
cat
`;

let a: TestDaemon;
let b: TestDaemon;
let customer: Awaited<ReturnType<typeof addCustomer>>;
let sandbox: Row;
let id: string;

/** Sends a request to the node that does not have the sandbox. */
const send = (method: string, path: string, body?: unknown): ReturnType<Call> =>
  customer.call(1, method, `/cubeapi${path}`, body);
const info = async () => (await send("GET", `/sandboxes/${id}`)).body;
const secondsLeft = async () => (Date.parse(String((await info())["endAt"])) - Date.now()) / 1_000;

beforeAll(async () => {
  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
  await a.request("PUT", "/v1/templates/web/sharing", { shared: true });
  const made = await a.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  const admin = callsWith([a, b], String(made.body["token"]));
  customer = await addCustomer([a, b], admin, "acme", { max_lifetime_s: LIFETIME_S });
});
beforeEach(async () => {
  const wanted = { templateID: "web", network: { allowPublicTraffic: false } };
  ({ body: sandbox } = await send("POST", "/sandboxes", { ...wanted, distributionScope: ["a"] }));
  expect(sandbox).toMatchObject({ clientID: "a" });
  id = String(sandbox["sandboxID"]);
});
afterEach(() => send("DELETE", `/sandboxes/${id}`));
afterAll(async () => {
  for (const daemon of [a, b]) await daemon.remove();
});

async function open(path: string, headers: Record<string, string>, body?: Buffer | string) {
  const method = body === undefined ? "GET" : "POST";
  const sent = request(`${b.url}${path}`, { method, headers, agent: false }).end(body);
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  return response.on("error", () => undefined);
}

/** Starts a command by envd's protocol. The response ends with the command. */
function startCommand(script: string, token = String(sandbox["envdAccessToken"])) {
  const message = Buffer.from(JSON.stringify({ process: { cmd: "sh", args: ["-c", script] } }));
  const length = Buffer.alloc(5);
  length.writeUInt32BE(message.length, 1);
  const headers = {
    host: `49983-${id}.sandbox.localhost`,
    "content-type": "application/connect+json",
    "x-access-token": token,
  };
  return open("/process.Process/Start", headers, Buffer.concat([length, message]));
}

async function startEcho(): Promise<void> {
  const write = `cat >/tmp/echo <<'EOF'\n${ECHO}EOF\nbusybox chmod +x /tmp/echo`;
  const serve = `${write}; busybox nc -ll -p 81 -e /tmp/echo >/dev/null 2>&1 &`;
  await text(await startCommand(serve));
}

const openPort = (headers: Record<string, string> = {}) =>
  open("/", {
    host: `81-${id}.sandbox.localhost`,
    "cube-traffic-access-token": String(sandbox["trafficAccessToken"]),
    ...headers,
  });

/** The end of a sandbox moves with the clock for as long as the sandbox is in use. */
async function endMoves(action: () => Promise<unknown> = info): Promise<boolean> {
  const readEnd = async () => Date.parse(String((await info())["endAt"]));
  const before = await readEnd();
  const began = Date.now();
  await action();
  await expect.poll(() => Date.now() - began, { interval: 20 }).toBeGreaterThan(100);
  return (await readEnd()) - before > 50;
}

it("without a timeout, only its project's lifetime ends it", async () => {
  expect(await secondsLeft()).toBeGreaterThan(LIFETIME_S - 600);
  expect((await send("POST", `/sandboxes/${id}/timeout`, { timeout: -1 })).status).toBe(204);
  expect(await secondsLeft()).toBeGreaterThan(LIFETIME_S - 600);
});

it("its ports get the keys of its own programs, but no token of the cluster", async () => {
  await startEcho();
  const readHead = async (key: string) => {
    let head = "";
    for await (const part of await openPort({ "x-api-key": key })) {
      if ((head += String(part)).endsWith("END\n")) break;
    }
    return head.toLowerCase();
  };
  expect(await readHead("of-the-program")).toContain("x-api-key: of-the-program");
  const head = await readHead(customer.token);
  expect(head).toContain("x-forwarded-for");
  expect(head).not.toMatch(/x-api-key|access-token/);
});

it("commands and connections hold its idle timeout back, but lists and strangers do not", async () => {
  await startEcho();
  await send("POST", `/sandboxes/${id}/timeout`, { timeout: 3_600 });
  const json = { authorization: `Bearer ${customer.token}`, "content-type": "application/json" };
  const command = JSON.stringify({ command: ["sleep", "600"] });
  for (const use of [
    () => startCommand("sleep 600"),
    () => openPort(),
    () => open(`/v1/sandboxes/${id}/processes`, json, command),
  ]) {
    await expect.poll(() => endMoves()).toBe(false);
    const response = await use();
    expect([response.statusCode, await endMoves()]).toEqual([200, true]);
    response.destroy();
  }
  await expect.poll(() => endMoves()).toBe(false);
  const noUse = async () => {
    await send("GET", "/sandboxes");
    await text(await startCommand("true", "wrong"));
    await text(await openPort({ "cube-traffic-access-token": "wrong" }));
  };
  expect(await endMoves(noUse)).toBe(false);
});

it("it is listed while it is paused, keeps its timeout, and is deleted when that is over", async () => {
  await send("POST", `/sandboxes/${id}/timeout`, { timeout: 3_600 });
  expect((await send("POST", `/sandboxes/${id}/pause`)).status).toBe(204);
  expect((await send("GET", "/sandboxes")).body).toMatchObject([
    { sandboxID: id, state: "paused" },
  ]);
  expect(await info()).not.toHaveProperty("endAt");
  expect((await send("POST", `/sandboxes/${id}/connect`, {})).status).toBe(200);
  expect(await secondsLeft()).toBeGreaterThan(3_000);
  expect(await secondsLeft()).toBeLessThan(3_601);
  await send("POST", `/sandboxes/${id}/timeout`, { timeout: 0 });
  await expect.poll(info, { timeout: scaled(30_000) }).toMatchObject({ code: 404 });
});

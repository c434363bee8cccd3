import { getEventListeners, once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { createClient, findTarget } from "../../../../src/client/api/client.ts";
import { scaled } from "../../../support/time-scale.ts";
import { listAll } from "../../../../src/client/api/pages.ts";
import { createOverloadRetry } from "../../../../src/client/api/retry.ts";
import { realClock } from "../../../../src/system/clock.ts";

async function connect(respond: RequestListener) {
  const server = createServer(respond).listen(0, "127.0.0.1");
  await once(server, "listening");
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = createClient({ origin, name: origin, dataDir: "" });
  onTestFinished(() => {
    client.close();
    server.close().closeAllConnections();
  });
  return client;
}

test("a character that is split between two parts of a body is read whole", async () => {
  const body = Buffer.from('"ü"');
  const client = await connect((_, response) => {
    response.write(body.subarray(0, 2), () => response.end(body.subarray(2)));
  });
  const { signal } = new AbortController();
  expect(await client.call("GET /healthz", { signal })).toBe("ü");
  await expect
    .poll(() => getEventListeners(signal, "abort"), { timeout: scaled(10_000) })
    .toEqual([]);
});

test("a body that breaks off means that the daemon is unreachable", async () => {
  const client = await connect((_, response) => {
    response.write("[1", () => response.destroy());
  });
  await expect(client.call("GET /healthz")).rejects.toMatchObject({ code: "daemon_unreachable" });
});

test("a signal ends a call before the request, and while it waits for the response", async () => {
  const waiting = new AbortController();
  const client = await connect(() => waiting.abort("late"));
  const early = client.call("GET /healthz", { signal: AbortSignal.abort("early") });
  await expect(early).rejects.toMatchObject({ cause: "early" });
  const late = client.call("GET /healthz", { signal: waiting.signal });
  await expect(late).rejects.toMatchObject({ cause: "late" });
});

test("a signal ends the stream of a response", async () => {
  const reading = new AbortController();
  const client = await connect((_, response) => void response.write("first"));
  const body = text(await client.stream("GET /metrics", { signal: reading.signal }));
  reading.abort();
  await expect(body).rejects.toThrow("aborted");
});

test("a route gives the method and path, and parameters cannot leave their place", async () => {
  const seen: string[] = [];
  const client = await connect(({ method, url }, response) => {
    seen.push(`${method} ${url}`);
    response.writeHead(204).end();
  });
  const remove = (id: string) =>
    client.call("DELETE /v1/sandboxes/{id}/files", { params: { id }, query: { path: "/a&b" } });
  await remove("acme/$&?{id}");
  for (const id of ["", ".", ".."])
    await expect(remove(id)).rejects.toMatchObject({ code: "not_found" });
  expect(seen).toEqual(["DELETE /v1/sandboxes/acme%2F%24%26%3F%7Bid%7D/files?path=%2Fa%26b"]);
});

test("each page of a list is fetched with the same filter", async () => {
  const client = await connect(({ url = "" }, response) => {
    response.end(
      JSON.stringify({ items: [url], next_token: url.includes("next") ? undefined : "2" }),
    );
  });
  const query = { label: ["a", "b"], all: false, name: undefined };
  const first = "/v1/sandboxes?label=a&label=b&all=false";
  expect(await listAll(client, "GET /v1/sandboxes", { query })).toEqual([
    first,
    `${first}&next_token=2`,
  ]);
});

test.each([
  [
    404,
    '{"code":"job_not_found","detail":"no job","instance":"r1","hint":"list"}',
    { code: "job_not_found", message: "no job", meta: { request_id: "r1", hint: "list" } },
  ],
  [502, "<html>", { code: "daemon_unreachable" }],
  [503, "no server", { code: "daemon_unreachable" }],
  [504, "", { code: "daemon_unreachable" }],
  [413, "<html>", { code: "payload_too_large" }],
  [500, "null", { code: "internal" }],
  [500, '{"code":"constructor"}', { code: "internal" }],
  [200, "<html>", { code: "daemon_unreachable" }],
])("status %i with the body %s becomes an error with a code", async (status, body, error) => {
  const client = await connect((_, response) => void response.writeHead(status).end(body));
  await expect(client.call("GET /v1/jobs")).rejects.toMatchObject(error);
});

test("only a request that an overloaded daemon has refused is repeated, and no stream", async () => {
  const reasons = ["overloaded", "overloaded", "quota", "overloaded", "unused"];
  const { target } = await connect((_, response) => {
    response
      .writeHead(429)
      .end(JSON.stringify({ code: "too_many_requests", reason: reasons.shift() }));
  });
  const clock = { ...realClock, sleep: () => Promise.resolve() };
  const client = createClient(
    target,
    undefined,
    createOverloadRetry({ clock, err: () => undefined }),
  );
  await expect(client.call("POST /v1/gc")).rejects.toMatchObject({ meta: { reason: "quota" } });
  await expect(client.call("POST /v1/import", { stream: Readable.from([]) })).rejects.toMatchObject(
    { meta: { reason: "overloaded" } },
  );
});

test("options precede the environment, and the local socket gets no token", async () => {
  const find = (env: Record<string, string>, options = {}) =>
    findTarget(
      { env: { TEMPLATECENTER_TOKEN: "variable", ...env } },
      { dataDir: "/missing", ...options },
    );
  const env = { TEMPLATECENTER_SERVER: "http://a.test:1/" };
  expect(await find(env)).toMatchObject({ origin: "http://a.test:1", token: "variable" });
  expect(await find(env, { server: "https://b.test", token: "option" })).toMatchObject({
    origin: "https://b.test",
    token: "option",
  });
  expect(await find({})).toMatchObject({ socketPath: "/missing/templatecenter.sock" });
  expect(await find({})).not.toHaveProperty("token");
  await expect(find({}, { server: "a.test:1" })).rejects.toMatchObject({ code: "config_invalid" });
});

test("over TCP, reads share a connection, and a change always gets a new one", async () => {
  const client = await connect((request, response) => response.end(`${request.socket.remotePort}`));
  const first = await client.call("GET /healthz");
  expect(await client.call("GET /healthz")).toBe(first);
  expect(await client.call("POST /v1/gc")).not.toBe(first);
});

test("a read is repeated once if the daemon closes the connection that it has reused", async () => {
  let requests = 0;
  const client = await connect((request, response) => {
    if ([1, 3, 4].includes(++requests)) response.end(`${requests}`);
    else request.socket.destroy();
  });
  expect([await client.call("GET /healthz"), await client.call("GET /healthz")]).toEqual([1, 3]);
  await client.call("GET /healthz");
  await expect(client.call("GET /healthz")).rejects.toMatchObject({ code: "daemon_unreachable" });
  expect(requests).toBe(6);
});

test("closing the client ends a waiting read for good", async () => {
  let requests = 0;
  const client = await connect((_, response) => {
    if (++requests === 2) client.close();
    else response.end("{}");
  });
  await client.call("GET /healthz");
  await expect(client.call("GET /healthz")).rejects.toMatchObject({ code: "daemon_unreachable" });
  expect(requests).toBe(2);
});

test("on a Unix socket, changes share a connection, and are repeated only if unread", async () => {
  const dir = mkdtempSync(join(tmpdir(), "tc-client-"));
  const socketPath = join(dir, "socket");
  const sockets: Socket[] = [];
  const server = createServer(({ socket }, response) => {
    if (sockets.push(socket) === 5) socket.destroy();
    else response.end("{}");
  }).listen(socketPath);
  await once(server, "listening");
  const client = createClient({ origin: "http://localhost", socketPath, name: "", dataDir: "" });
  onTestFinished(() => {
    client.close();
    server.close().closeAllConnections();
    rmSync(dir, { recursive: true });
  });
  await client.call("POST /v1/gc");
  await client.call("POST /v1/gc");
  expect(sockets[1] === sockets[0]).toBe(true);
  sockets[0]?.destroy();
  await client.call("POST /v1/gc");
  await client.call("POST /v1/gc");
  await expect(client.call("POST /v1/gc")).rejects.toMatchObject({ code: "daemon_unreachable" });
  expect(sockets).toHaveLength(5);
  expect(sockets[4] === sockets[3]).toBe(true);
});

test.each([
  ["a refusal", JSON.stringify({ code: "sandbox_not_found" }), "sandbox_not_found"],
  ["no response", "", "daemon_unreachable"],
])("a body that is still being sent when the daemon closes gives %s", async (_, refusal, code) => {
  const dir = mkdtempSync(join(tmpdir(), "tc-client-"));
  const socketPath = join(dir, "socket");
  const stream = new Readable({ read: () => undefined });
  const head = `HTTP/1.1 404 Not Found\r\ncontent-length: ${refusal.length}\r\n\r\n`;
  const server = createServer(({ socket }) => {
    if (refusal !== "") socket.write(head + refusal);
    socket.destroy();
    // The client writes this before it next reads from its socket.
    stream.push("the first bytes");
  }).listen(socketPath);
  await once(server, "listening");
  const client = createClient({ origin: "http://localhost", socketPath, name: "", dataDir: "" });
  onTestFinished(() => {
    client.close();
    server.close();
    rmSync(dir, { recursive: true });
  });
  const params = { id: "none", port: 22 };
  await expect(
    client.stream("POST /v1/sandboxes/{id}/ports/{port}", { params, stream }),
  ).rejects.toMatchObject({ code });
});

/** The real client and listener, with a WebSocket between them, and a guest whose port echoes. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { PassThrough, Readable } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { expect, onTestFinished, test, vi } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { createClient } from "../../../src/client/api/client.ts";
import type { AppDeps } from "../../../src/daemon/http/kit/ports.ts";
import { TerminalSocket } from "../../../src/daemon/http/page/terminal-socket.ts";
import type { SandboxCall } from "../../../src/daemon/http/page/sandbox-api.ts";
import { listen } from "../../../src/daemon/http/server/server.ts";
import { takeLease } from "../../../src/client/api/lease.ts";
import { AppError, type GuestConnection } from "../../../src/domain/index.ts";
import { BODY_PROTOCOL } from "../../../src/system/body-socket.ts";
import { waitFor } from "../../support/daemon.ts";
import { httpFixture, tokenHash } from "../../support/http-app.ts";
import { steppedClock } from "../../support/stepped-clock.ts";

const TOKEN = "a-token-of-the-test";
const PATH = "/v1/sandboxes/sb-1/ports/7";
const RESET = { code: "ECONNRESET" };

const toConnection = (echo: PassThrough): GuestConnection => ({
  async *output() {
    for await (const bytes of echo) yield bytes as Buffer;
  },
  write: (bytes) => new Promise((done) => echo.write(Buffer.from(bytes), (error) => done(!error))),
  endInput: () => void echo.end(),
  close: () => void echo.destroy(),
});

async function serve() {
  /** Of the guest's first connection. */
  const echo = new PassThrough();
  const connect = async (port: number) => {
    if (port !== 7) throw new AppError("port_closed");
    return toConnection(echo.destroyed ? new PassThrough() : echo);
  };
  const guests = {
    limitRate: (_id: string, connection: GuestConnection) => connection,
    access: async () => ({ connect }),
    lease: async () => vi.fn(),
    noteUse: vi.fn(),
  } as unknown as AppDeps["guests"];
  const clock = steppedClock();
  const tokens = [{ name: "own", sha256: tokenHash(TOKEN) }];
  const { app, deps, audit } = httpFixture({ guests, clock, auth: { tokens } });
  const server = await listen({ app, host: "127.0.0.1", port: 0, log: deps.log, clock });
  const client = createClient({ origin: server.url, name: "", dataDir: "", token: TOKEN });
  const stop = () => {
    const closed = server.close(0);
    clock.advance(1);
    return closed;
  };
  onTestFinished(stop);
  const open = (stream: Readable | Buffer, port = 7) =>
    client.stream("POST /v1/sandboxes/{id}/ports/{port}", { params: { id: "sb-1", port }, stream });
  const openSocket = (options = {}, path = PATH) =>
    new WebSocket(server.url + path, BODY_PROTOCOL, {
      headers: { authorization: `Bearer ${TOKEN}` },
      ...options,
    });
  return { echo, clock, tokens, audit, client, stop, open, openSocket, deps };
}

test("both bodies arrive whole, and the audit trail has the caller's POST", async () => {
  const { open, audit } = await serve();
  const bytes = randomBytes(20_000_000);
  const response = await open(bytes);
  expect((await buffer(response)).equals(bytes)).toBe(true);
  expect(audit).toMatchObject([
    {
      actor: "token:own",
      details: { from: "127.0.0.1" },
      request_id: response.headers["x-request-id"],
    },
  ]);
});

test("the messages are those of the manual", async () => {
  const socket = (await serve()).openSocket();
  const messages: unknown[] = [];
  socket.on("message", (data: Buffer, isBinary) =>
    messages.push(isBinary ? data : JSON.parse(data.toString())),
  );
  await once(socket, "open");
  for (const message of [Buffer.from("hello"), '{"unknown":1}', '{"end":true}'])
    socket.send(message);
  await expect
    .poll(() => messages)
    .toMatchObject([{ status: 200 }, Buffer.from("hello"), { end: true }]);
});

test("a client that does not read holds back its input, and stays connected", async () => {
  const { open, clock } = await serve();
  let blocks = 0;
  const input: Readable = new Readable({
    read: () => void input.push(blocks++ < 500 ? Buffer.alloc(65_536) : null),
  });
  const response = await open(input);
  for (let ping = 0; ping < 600; ping++) {
    clock.advance(5_000);
    await once(response.socket, "data");
    await new Promise(setImmediate);
  }
  expect(blocks).toBeLessThan(200);
  expect((await buffer(response)).length).toBe(500 * 65_536);
});

test("a client that responds to no ping is cut off after a minute", async () => {
  const { openSocket, clock, echo } = await serve();
  const socket = openSocket({ autoPong: false });
  await once(socket, "message");
  clock.advance(65_000);
  await once(socket, "close");
  await waitFor("the guest's connection to close", () => echo.destroyed);
});

test("a failed input is reported, and is no end for the guest", async () => {
  const { open, echo } = await serve();
  const [input, cause] = [new PassThrough(), new Error("a bad disk")];
  const output = text(await open(input));
  input.destroy(cause);
  await expect(output).rejects.toMatchObject({ code: "invalid_request", cause });
  await waitFor("the guest's connection to close", () => echo.destroyed);
  expect(echo.writableEnded).toBe(false);
});

test("a response that ends before the input is complete, also for a late reader", async () => {
  const { open, echo, clock } = await serve();
  const input = new PassThrough();
  const response = await open(input);
  echo.end(Buffer.alloc(200_000));
  await waitFor("the input to be released", () => input.destroyed);
  clock.advance(3_600_000);
  expect((await buffer(response)).length).toBe(200_000);
});

test.each<[string, (served: Awaited<ReturnType<typeof serve>>) => unknown]>([
  ["the guest's connection fails", ({ echo }) => echo.destroy()],
  ["the daemon stops", ({ stop }) => stop()],
  ["the client is closed", ({ client }) => client.close()],
  ["the token is removed", ({ tokens, clock }) => [tokens.pop(), clock.advance(1_000)]],
])("the response breaks off when %s", async (_, cut) => {
  const served = await serve();
  const output = text(await served.open(new PassThrough()));
  cut(served);
  await expect(output).rejects.toMatchObject(RESET);
});

test("refusals keep their codes", async () => {
  const { open, tokens } = await serve();
  await expect(open(Buffer.alloc(9_000_000), 8)).rejects.toMatchObject({ code: "port_closed" });
  tokens[0]!.sha256 = tokenHash("another");
  await expect(open(new PassThrough())).rejects.toMatchObject({ code: "unauthorized" });
});

test("another site's page gets no WebSocket, nor does another route", async () => {
  const { openSocket } = await serve();
  await expect(once(openSocket({ origin: "https://a.test" }), "open")).rejects.toThrow("403");
  await expect(once(openSocket({}, "/v1/sandboxes/sb-1/stop"), "open")).rejects.toThrow("405");
});

test.each([
  ["text that is not JSON", ["{"]],
  ["a wrong credit", ['{"credit":"much"}']],
  ["bytes after the end", ['{"end":true}', Buffer.alloc(1)]],
  ["a message that is too large", [Buffer.alloc(65_537)]],
  ["more than its credit", Array<Buffer>(200).fill(Buffer.alloc(65_536))],
])("a client that sends %s is cut off", async (_, messages) => {
  const socket = (await serve()).openSocket();
  await once(socket, "message");
  for (const message of messages) socket.send(message);
  expect((await once(socket, "close"))[0]).not.toBe(1_000);
});

test.each([
  ["is refused", { upgrade: "", connection: "close" }],
  ["gets no response", {}],
])("a plain request carries the whole stream if the handshake %s", async (_, changed) => {
  const { target } = (await serve()).client;
  const relay = createServer((incoming, outgoing) => {
    const { method, url: path, headers } = incoming;
    const sent = request(target.origin, { method, path, headers: { ...headers, ...changed } });
    sent.on("response", (got) => got.pipe(outgoing.writeHead(got.statusCode!, got.headers)));
    incoming.pipe(sent.on("error", () => outgoing.destroy()));
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => relay.close().closeAllConnections());
  const origin = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
  const response = await createClient({ ...target, origin }).stream(
    "POST /v1/sandboxes/{id}/ports/{port}",
    {
      params: { id: "sb-1", port: 7 },
      stream: Readable.from([Buffer.from("all")]),
      sendsAfterResponse: true,
    },
  );
  expect(await text(response)).toBe("all");
});

test("ending a lease fails if the lease was lost before", async () => {
  const { client, deps } = await serve();
  vi.spyOn(deps.services.sandboxes, "get").mockReturnValue({ sandbox_id: "sb-1" } as never);
  const stream = vi.spyOn(client, "stream");
  const release = await takeLease(client, "sb-1");
  client.close();
  await waitFor("the cut", async () => ((await stream.mock.results[0]?.value) as Readable).closed);
  await new Promise(setImmediate);
  await expect(release()).rejects.toMatchObject({ code: "sandbox_unavailable" });
});

test("the page's terminal reports refused input, and passes on later input", async () => {
  const [output, inputs] = [new PassThrough(), [] as SandboxCall["body"][]];
  output.write('{"started":{"pid":7}}\n');
  const send = async (_: string, { path, body }: SandboxCall): Promise<Response> => {
    if (path === "/processes") return new Response(Readable.toWeb(output) as ReadableStream);
    if (inputs.push(body) > 1) return new Promise(() => undefined);
    return Response.json({ code: "too_many_requests", detail: "busy" }, { status: 429 });
  };
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 }).on("connection", (socket) => {
    const [plan, terminal] = [{ sandboxId: "sb-1" } as never, { columns: 80, rows: 24 }];
    void new TerminalSocket({
      api: { send },
      plan,
      terminal,
      socket,
      clock: steppedClock(),
      random: { uuid: () => "1" },
      outputs: new Map(),
    }).run();
  });
  await once(server, "listening");
  const page = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  onTestFinished(() => {
    page.terminate();
    server.close();
  });
  await once(page, "message");
  page.send(Buffer.from("first"));
  expect(JSON.parse(String((await once(page, "message"))[0]))).toEqual({
    lostInput: { code: "too_many_requests", detail: "busy" },
  });
  page.send(Buffer.from("second"));
  const second = (await waitFor("another request", () => inputs[1])) as ReadableStream<Buffer>;
  expect((await second.getReader().read()).value?.toString()).toBe("second");
});

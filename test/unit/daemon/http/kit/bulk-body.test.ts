/** Large bodies, over real connections on the loopback address. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, request, type IncomingMessage, type ServerResponse } from "node:http";
import { connect, createServer as createHttp2Server } from "node:http2";
import { type AddressInfo, connect as connectSocket } from "node:net";
import { Duplex, PassThrough, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import {
  freeAfterUse,
  requireWhole,
  sendBody,
  splitChunks,
} from "../../../../../src/daemon/http/kit/bulk-body.ts";

/** Starts a request, and returns both of its ends. */
async function startExchange(method = "GET") {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const client = request({ host: "127.0.0.1", port, method }).on("error", () => undefined);
  client.flushHeaders();
  const [incoming, outgoing] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  const responded = new Promise<IncomingMessage>((resolve) => client.once("response", resolve));
  return { client, incoming, outgoing, responded };
}

const makeChunks = (count: number) => Array.from({ length: count }, () => randomBytes(100_000));

test("a body that overfills the socket arrives whole, and its chunks are freed", async () => {
  const { outgoing, responded } = await startExchange();
  const chunks = makeChunks(100);
  const whole = Buffer.concat(chunks);
  const sending = sendBody(Readable.from(chunks), outgoing);
  expect((await buffer(await responded)).equals(whole)).toBe(true);
  await sending;
  expect(chunks.filter(({ length }) => length > 0)).toHaveLength(0);
});

test("bodies arrive whole over HTTP/2, in both directions", async () => {
  const server = createHttp2Server().listen(0, "127.0.0.1");
  await once(server, "listening");
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  onTestFinished(() => {
    session.destroy();
    server.close();
  });
  const sent = randomBytes(3_000_000);
  const client = session.request({ ":method": "PUT" }).end(sent);
  const [incoming, outgoing] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  const copies: Buffer[] = [];
  for await (const bytes of freeAfterUse(splitChunks(incoming))) copies.push(Buffer.from(bytes));
  expect(Buffer.concat(copies).equals(sent)).toBe(true);
  const chunks = makeChunks(30);
  const whole = Buffer.concat(chunks);
  const [, received] = await Promise.all([
    sendBody(Readable.from(chunks), outgoing),
    buffer(client),
  ]);
  expect(received.equals(whole)).toBe(true);
});

test("chunks stay valid for a connection that keeps them after the write", async () => {
  const kept: Buffer[] = [];
  const connection = new Duplex({
    read: () => undefined,
    write(bytes: Buffer, _encoding, done) {
      kept.push(bytes);
      done();
    },
  });
  const server = createServer();
  server.emit("connection", connection);
  connection.push("GET / HTTP/1.0\r\n\r\n");
  const [, outgoing] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  const chunks = makeChunks(3);
  const whole = Buffer.concat(chunks);
  await sendBody(Readable.from(chunks), outgoing);
  expect(Buffer.concat(kept).subarray(-whole.length).equals(whole)).toBe(true);
});

test("a body that fails cuts the response off", async () => {
  const { outgoing, responded } = await startExchange();
  const body = new PassThrough();
  const sending = sendBody(body, outgoing);
  body.write("first");
  const response = await responded;
  body.destroy(new Error("lost"));
  await expect(buffer(response)).rejects.toThrow("aborted");
  await sending;
});

test("a client that leaves ends the body", async () => {
  const { client, outgoing } = await startExchange();
  const body = new PassThrough();
  const sending = sendBody(body, outgoing);
  client.destroy();
  await sending;
  expect(body.destroyed).toBe(true);
});

test("the chunks of an upload are valid until the next one, and a cut is an error", async () => {
  const { client, incoming } = await startExchange("PUT");
  const sent = randomBytes(1_000_000);
  client.write(sent);
  let received = Buffer.alloc(0);
  const read = async () => {
    for await (const bytes of freeAfterUse(splitChunks(incoming))) {
      received = Buffer.concat([received, bytes]);
      if (received.length === sent.length) client.destroy();
    }
  };
  await expect(read()).rejects.toThrow("aborted");
  expect(received.equals(sent)).toBe(true);
});

test("a client that has left before its body is read has not sent a whole body", async () => {
  const { client, incoming } = await startExchange("PUT");
  client.write("part", () => client.destroy());
  await new Promise((resolve) => incoming.once("close", resolve));
  await expect(buffer(requireWhole(Readable.toWeb(incoming), incoming))).rejects.toThrow();

  const server = createHttp2Server().listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const socket = connectSocket((server.address() as AddressInfo).port, "127.0.0.1");
  const session = connect("http://localhost", { createConnection: () => socket });
  const upload = session.on("error", () => undefined).request({ ":method": "PUT" });
  upload.on("error", () => undefined).write("part");
  const [second] = (await once(server, "request")) as [IncomingMessage];
  socket.destroy();
  await once(second, "close");
  // Node.js 26.0 ends such a body without an error of its own.
  const reason = /Premature close|ended before its body/;
  await expect(buffer(requireWhole(second, second))).rejects.toThrow(reason);
  // A stream that was made from the body may have ended without that error.
  const ended = Readable.from([]);
  await expect(buffer(requireWhole(ended, second))).rejects.toThrow("ended before its body");
});

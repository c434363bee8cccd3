/** The headers of one connection end at the proxy, and so does each connection that a guest ends. */
import { once } from "node:events";
import { request, type IncomingMessage } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { expect, test } from "vitest";
import { useProxy } from "./proxy-setup.ts";

const { web, oldPort, plainPort, logged, countOpen, change, redirect, open, openHttp2 } =
  await useProxy();
const LARGE = Buffer.alloc(20_000_000);
const expectClosed = () => expect.poll(countOpen).toBe(0);

/** Sends a request in plain HTTP, and returns its response. */
async function exchange(socket: Socket, lines: string[], body: string): Promise<string> {
  const [first, ...headers] = lines;
  socket.write([first, `Host: localhost:${plainPort}`, ...headers, "", body].join("\r\n"));
  let response = "";
  while (!response.includes("<end>")) response += String(await once(socket, "data"));
  return response;
}

async function openPlain(): Promise<Socket> {
  await change({ rules: [{ action: "allow", host: `localhost:${plainPort}` }] });
  web.handlers.set("/echo", (incoming, response) => {
    response.setHeader("connection", "x-private");
    response.setHeader("x-private", "server");
    void text(incoming).then((body) => response.end(`${body}<end>`));
  });
  return redirect(plainPort);
}

test("an offer of h2c is ignored, with or without a body, and the connection goes on", async () => {
  const socket = await openPlain();
  const offer = ["Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAEAAEAA"];
  for (const [lines, body, echo] of [
    [["POST /echo HTTP/1.1", ...offer, "Content-Length: 2"], "{}", "{}"],
    [["PUT /echo HTTP/1.1", ...offer, "Transfer-Encoding: chunked"], "1\r\na\r\n0\r\n\r\n", "a"],
    [["GET /echo HTTP/1.1", ...offer], "", ""],
    [["POST /echo HTTP/1.1", offer[0]!, "Upgrade: websocket", "Content-Length: 1"], "b", "b"],
  ] as const) {
    const response = await exchange(socket, [...lines], body);
    expect(response).toMatch(/^HTTP\/1.1 200 /);
    expect(response).toContain(`\r\n${echo}<end>`);
  }
  const names = web.seen.flatMap(({ headers }) => Object.keys(headers));
  expect(names.filter((name) => /upgrade|settings/.test(name))).toEqual([]);
});

test("headers that Connection names end at the proxy, except for a body's length", async () => {
  const lines = ["Connection: X-Private, Content-Length, Host", "X-Private: guest"];
  const response = await exchange(
    await openPlain(),
    ["GET /echo HTTP/1.1", ...lines, "Content-Length: 4"],
    "body",
  );
  expect(response).toContain("body<end>");
  expect(response).not.toContain("x-private");
  expect(web.seen[0]?.headers).not.toHaveProperty("x-private");
});

test("a server that switches protocols unasked gives an error", async () => {
  const socket = await openPlain();
  web.handlers.set("/switch", (incoming) =>
    incoming.socket.write("HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n"),
  );
  socket.write(`GET /switch HTTP/1.1\r\nHost: localhost:${plainPort}\r\n\r\n`);
  expect(await text(socket)).toMatch(/^HTTP\/1.1 502 .*switched protocols/s);
});

test("a client of HTTP/2 that leaves without GOAWAY leaves no connection, and no request", async () => {
  const abandoned = new Promise((resolve) =>
    web.handlers.set("/silent", (incoming) => incoming.stream.session?.once("close", resolve)),
  );
  for (const path of ["/", "/silent"]) {
    const socket = await open({ ALPNProtocols: ["h2"] });
    const session = connectHttp2(`https://${web.host}`, { createConnection: () => socket });
    const stream = session.on("error", () => undefined).request({ ":path": path });
    stream.on("error", () => undefined);
    if (path === "/") await text(stream);
    else await expect.poll(() => web.seen.at(-1)?.url).toBe(path);
    expect(countOpen()).toBe(1);
    socket.end();
    await expectClosed();
  }
  await abandoned;
});

test("a client that leaves during the handshake leaves no connection", async () => {
  const socket = await redirect(web.port);
  // This client's bytes reach the proxy, and it never gets the response.
  const oneWay = new Duplex({
    read: () => undefined,
    write: (bytes: Buffer, _encoding, done) => socket.write(bytes, done),
  });
  connectTls({ socket: oneWay, servername: "localhost" }).on("error", () => undefined);
  await once(socket, "data");
  socket.end();
  await expectClosed();
});

async function upload() {
  const socket = await open({ port: oldPort });
  const options = { port: oldPort, method: "POST", path: "/upload" };
  const headers = { "content-length": LARGE.length, connection: "keep-alive" };
  const sent = request({ ...options, headers, createConnection: () => socket });
  sent.on("error", () => undefined).write(LARGE.subarray(0, -1));
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  return { socket, sent, response };
}

test("an upload that gets an early 413 leaves no connection, though its server reads nothing", async () => {
  web.handlers.set("/upload", (incoming, response) => {
    incoming.once("data", () => incoming.pause());
    response.writeHead(413).end("too large");
  });
  const { socket, response } = await upload();
  expect([response.statusCode, await text(response)]).toEqual([413, "too large"]);
  socket.end();
  await expectClosed();
  expect(logged).toMatchObject([{ status: 413 }]);
});

test("an upload goes on after an early success", async () => {
  const received = new Promise<Buffer>((resolve) =>
    web.handlers.set("/upload", (incoming, response) => {
      resolve(buffer(incoming));
      response.writeHead(202).end("accepted");
    }),
  );
  const { sent, response } = await upload();
  await text(response);
  sent.end("a");
  expect((await received).length).toBe(LARGE.length);
});

test("a stream of HTTP/2 ends after an early 413", async () => {
  web.handlers.set("/upload", (_incoming, response) => response.writeHead(413).end("too large"));
  const stream = (await openHttp2()).request({ ":method": "POST", ":path": "/upload" });
  // The client refuses responses while it has more than 10 MB to send.
  const closed = once(stream.end(LARGE.subarray(0, 5_000_000)), "close");
  let body = "";
  stream.on("data", (part: Buffer) => (body += part.toString()));
  await closed;
  expect(body).toBe("too large");
  await expect.poll(() => logged).toMatchObject([{ status: 413 }]);
});

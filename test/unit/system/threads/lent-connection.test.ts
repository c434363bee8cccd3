/** The other end of a link writes bodies to real connections. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { Agent, type IncomingMessage, type ServerResponse, createServer, get } from "node:http";
import { type AddressInfo, type Socket, connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { MessageChannel } from "node:worker_threads";
import { expect, onTestFinished, test, vi } from "vitest";
import { ThreadLink } from "../../../../src/system/threads/thread-link.ts";
import { sendParts } from "../../../../src/daemon/http/kit/bulk-body.ts";
import { joinStreams } from "../../../../src/system/join-streams.ts";

type Parts = AsyncGenerator<Uint8Array, void>;

/** More than the kernel's buffers hold. */
const LARGE = randomBytes(16_000_000);
const HEAD_BYTES = 200;

async function* readFrom(bytes: Buffer): Parts {
  yield Buffer.alloc(0);
  for (let at = 0; at < bytes.length; at += 100_000)
    yield Buffer.from(bytes.subarray(at, at + 100_000));
}

/** Serves the bytes that `open` gives at the other end of a link. */
async function serve(
  open: (url: string) => Parts,
  options: { length?: number; path?: string } = {},
) {
  const { port1, port2 } = new MessageChannel();
  const [main, worker] = [new ThreadLink(port1, vi.fn()), new ThreadLink(port2, vi.fn())];
  worker.serve({ open });
  const sockets: Socket[] = [];
  const { length, path } = options;
  const respond = async ({ url = "" }: IncomingMessage, response: ServerResponse) => {
    const parts = await main.connect<{ open: typeof open }>().open(url);
    response.writeHead(200, length === undefined ? {} : { "content-length": length });
    await sendParts(parts, response, length);
  };
  const server = createServer((...exchange) => void respond(...exchange));
  server.on("connection", (socket) => sockets.push(socket));
  await once(server.listen(path ? { path } : { host: "127.0.0.1", port: 0 }), "listening");
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  onTestFinished(() => {
    agent.destroy();
    server.close().closeAllConnections();
    port1.close();
  });
  const address = { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
  const request = () =>
    new Promise<IncomingMessage>((resolve, reject) =>
      get({ ...(path ? { socketPath: path } : address), agent }, resolve).on("error", reject),
    );
  return { server, address, sockets, request };
}

const readLink = (descriptor: unknown): string | undefined => {
  try {
    return readlinkSync(`/proc/self/fd/${String(descriptor)}`);
  } catch {
    return undefined;
  }
};

/** @returns a function that counts this process's descriptors of the socket */
function watchDescriptors(socket: Socket | undefined): () => number {
  const name = readLink((socket as unknown as { _handle: { fd: number } })._handle.fd);
  return () => readdirSync("/proc/self/fd").filter((one) => readLink(one) === name).length;
}

test.each(["TCP", "a Unix socket"])(
  "bodies bypass the server's thread, and leave the connection usable, over %s",
  async (kind) => {
    const dir = mkdtempSync(join(tmpdir(), "tc-lent-"));
    onTestFinished(() => rmSync(dir, { recursive: true }));
    const bodies = [LARGE, Buffer.alloc(0), Buffer.from("short")];
    const left = [...bodies];
    const where = kind === "TCP" ? {} : { path: join(dir, "socket") };
    const { request, sockets } = await serve(() => readFrom(left.shift()!), where);
    for (const body of bodies) expect((await buffer(await request())).equals(body)).toBe(true);
    expect(sockets).toHaveLength(1);
    expect(sockets[0]!.bytesWritten).toBeLessThan(bodies.length * HEAD_BYTES);
    expect(watchDescriptors(sockets[0])()).toBe(1);
  },
);

test("a body has its promised length, or its connection is cut", async () => {
  const sizes = [300_000, 149_999];
  const open = () => readFrom(LARGE.subarray(0, sizes.shift()));
  const { request, sockets } = await serve(open, { length: 150_000 });
  expect((await buffer(await request())).equals(LARGE.subarray(0, 150_000))).toBe(true);
  await expect(request().then(buffer)).rejects.toThrow("aborted");
  expect(sockets).toHaveLength(1);
});

test("an error in the middle cuts the connection", async () => {
  const { request } = await serve(async function* () {
    yield Buffer.from("begun");
    throw new Error("the guest is lost");
  });
  await expect(request().then(buffer)).rejects.toThrow("aborted");
});

test.each(["client", "server"])(
  "a client that stalls stops the source, which ends when the %s closes",
  async (side) => {
    let isEnded = false;
    const { request, sockets } = await serve(async function* () {
      try {
        for (;;) yield Buffer.alloc(100_000);
      } finally {
        isEnded = true;
      }
    });
    const response = (await request()).on("error", () => undefined);
    const count = watchDescriptors(sockets[0]);
    // The server's, the lent one, and that with which the worker waits.
    await vi.waitFor(() => expect(count()).toBe(3));
    (side === "client" ? response : sockets[0]!).destroy();
    await vi.waitFor(() => expect([isEnded, count()]).toEqual([true, 0]));
  },
);

test("a source that is silent keeps no connection that the server has closed", async () => {
  const { request, sockets } = await serve(async function* () {
    yield Buffer.from("begun");
    await new Promise(() => undefined);
  });
  const response = await request();
  await once(response, "readable");
  sockets[0]!.destroy();
  await expect(buffer(response)).rejects.toThrow("aborted");
});

test("pipelined requests get their bodies in order, and HTTP/1.0 gets no chunks", async () => {
  const { address } = await serve((url) => readFrom(Buffer.from(url)));
  const client = connect(address);
  const versions = ["1.1", "1.1", "1.0"];
  client.write(versions.map((one, at) => `GET /${at} HTTP/${one}\r\nHost: a\r\n\r\n`).join(""));
  const bodies = (await text(client)).split(/HTTP\/1\.1 200 .*?\r\n\r\n/s);
  expect(bodies).toEqual(["", "2\r\n/0\r\n0\r\n\r\n", "2\r\n/1\r\n0\r\n\r\n", "/2"]);
});

test("a connection without a descriptor gets its body through the server's thread", async () => {
  const { server } = await serve(() => readFrom(LARGE.subarray(0, 1_000_000)));
  const [up, down] = [new PassThrough(), new PassThrough()];
  server.emit("connection", joinStreams({ readable: up, writable: down }).on("error", vi.fn()));
  const createConnection = () => joinStreams({ readable: down, writable: up }) as Socket;
  const response = await new Promise<IncomingMessage>((done) => get({ createConnection }, done));
  expect((await buffer(response)).equals(LARGE.subarray(0, 1_000_000))).toBe(true);
});

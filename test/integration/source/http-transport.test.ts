import { once } from "node:events";
import { createServer, type AddressInfo, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { describe, expect, it, onTestFinished } from "vitest";
import { httpTransport } from "../../../src/images/source/http-transport.ts";

const NEVER = { connectMs: 600_000, headersMs: 600_000, idleMs: 600_000 };
const head = (length: number) => `HTTP/1.1 200 OK\r\ncontent-length: ${length}\r\n\r\n`;

async function request(
  serve: (socket: Socket, request: string) => unknown,
  { start = "http://", timeouts = {}, signal = new AbortController().signal } = {},
) {
  const server = createServer((socket) => {
    socket.on("error", () => undefined).once("data", (bytes) => serve(socket, String(bytes)));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const tls = { rejectUnauthorized: true };
  const transport = httpTransport({ timeouts: { ...NEVER, ...timeouts }, tls });
  onTestFinished(async () => {
    await transport.close();
    server.close();
  });
  const url = new URL(`${start}127.0.0.1:${(server.address() as AddressInfo).port}/v2/?a=b`);
  return transport.request({ url, method: "GET", headers: {}, signal });
}

describe("a direct connection to a registry", () => {
  it.each([
    ["connection", "https://", { connectMs: 20 }],
    ["answer", "http://", { headersMs: 20 }],
  ])("gives up when there is no %s in time", async (what, start, timeouts) => {
    const requested = request(() => undefined, { start, timeouts });
    await expect(requested).rejects.toThrow(`no ${what} within 20 ms`);
  });

  it("does not send a login that is part of the address", async () => {
    const echo = (socket: Socket, request: string) => socket.end(head(request.length) + request);
    const sent = await text((await request(echo, { start: "http://me:secret@" })).body);
    expect(sent).toContain("GET /v2/?a=b ");
    expect(sent).not.toMatch(/authorization|secret/i);
  });

  it("fails for a response that is not HTTP", async () => {
    await expect(request((socket) => socket.write("SSH-2.0\r\n"))).rejects.toThrow("Parse Error");
  });

  it.each([2, 100])("fails when it is cancelled with 2 of %i bytes unread", async (length) => {
    const stop = new AbortController();
    const { body } = await request((socket) => socket.write(`${head(length)}ab`), stop);
    stop.abort();
    await expect(text(body)).rejects.toThrow();
  });
});

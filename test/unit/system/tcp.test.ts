import { once } from "node:events";
import { get } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { createServer, type AddressInfo } from "node:net";
import { setImmediate } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { createAgent } from "../../../src/system/http-agent.ts";
import { connectTcp } from "../../../src/system/tcp.ts";
import { makePair } from "../../support/certificates.ts";

const NEVER_MS = 600_000;
const silentLookup = () => undefined;

async function listen(): Promise<number> {
  const server = createServer((socket) => socket.end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

test("an address that refuses is followed by the next", async () => {
  const addresses = ["127.0.0.2", "127.0.0.3", "127.0.0.1"];
  const port = await listen();
  const socket = await connectTcp({ host: "name", port, addresses, timeoutMs: NEVER_MS });
  expect(socket.remoteAddress).toBe("127.0.0.1");
  socket.destroy();
});

test("the error names every address, and has the system's code", async () => {
  const addresses = ["127.0.0.2", "127.0.0.3"];
  const port = await listen();
  const connecting = connectTcp({ host: "name", port, addresses, timeoutMs: NEVER_MS });
  await expect(connecting).rejects.toMatchObject({
    code: "ECONNREFUSED",
    message: expect.stringMatching(/127\.0\.0\.2.*; .*127\.0\.0\.3/),
  });
});

test("the time limit includes the lookup", async () => {
  const connecting = connectTcp({ host: "name", port: 1, lookup: silentLookup, timeoutMs: 10 });
  await expect(connecting).rejects.toMatchObject({ code: "ETIMEDOUT" });
});

test.each(["signal", "agent"])("a request that is connecting is ended by its %s", async (how) => {
  const stop = new AbortController();
  const agent = createAgent("http:", NEVER_MS, { lookup: silentLookup });
  const options = { agent, connectSignal: stop.signal };
  const failed = once(get("http://name/", options), "error");
  if (how === "signal") stop.abort();
  else agent.destroy();
  expect(String((await failed)[0])).toMatch(how === "signal" ? /aborted/ : /closed/);
});

test("a request succeeds while the session tickets of its new connection are unread", async () => {
  const server = createSecureServer(makePair("localhost"), (_request, response) => response.end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const agent = createAgent("http:", NEVER_MS, {}, async () => {
    const socket = connectTls({ host: "127.0.0.1", port, rejectUnauthorized: false });
    await once(server, "secureConnection");
    // The server has sent its tickets now, and the event loop has not polled the client's socket.
    await setImmediate();
    return socket;
  });
  const [response] = await once(get("http://name/", { agent }), "response");
  expect(response).toMatchObject({ statusCode: 200 });
});

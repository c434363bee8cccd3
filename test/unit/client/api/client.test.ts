import { getEventListeners, once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { createClient } from "../../../../src/client/api/client.ts";
import { scaled } from "../../../support/time-scale.ts";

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

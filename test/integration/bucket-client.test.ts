/** Responses of S3 providers that SeaweedFS, the server of `test:bucket`, never gives. */
import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { createBucketClient } from "../../src/daemon/start/bucket-client.ts";
import { longTest } from "../support/long.ts";
import { fakeClock, recordingLog, steadyRandom } from "../support/source-ports.ts";

const accept: RequestListener = (_request, response) => response.end();
const refuse =
  (status: number, code: string): RequestListener =>
  (_request, response) =>
    response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);

/** Opens a bucket that has responded once. `server.respond` then decides about each request. */
async function openStore() {
  const server = { respond: accept };
  const listener = createServer((request, response) => server.respond(request, response));
  await once(listener.listen(0, "127.0.0.1"), "listening");
  const closing = new AbortController();
  onTestFinished(() => {
    closing.abort();
    listener.close().closeAllConnections();
  });
  const clock = fakeClock();
  const store = await createBucketClient({
    config: {
      bucket_url: `http://127.0.0.1:${(listener.address() as AddressInfo).port}/fleet`,
      bucket_prefix: "test",
      bucket_region: "us-east-1",
      bucket_credentials_file: "",
      registry_ca_file: "",
    },
    environment: { AWS_ACCESS_KEY_ID: "tester", AWS_SECRET_ACCESS_KEY: "secret" },
    signal: closing.signal,
    clock,
    random: steadyRandom,
    log: recordingLog(),
  })();
  await store.remove("first");
  return { server, store, clock };
}

it.each<[string, RequestListener]>([
  ["throttling", refuse(503, "SlowDown")],
  ["a damaged upload", refuse(400, "BadDigest")],
  ["a closed connection", (request) => request.socket.destroy()],
])("retries for ten seconds after %s", async (_name, fail) => {
  const { server, store, clock } = await openStore();
  const until = clock.now() + 10_000;
  server.respond = (request, response) => (clock.now() < until ? fail : accept)(request, response);
  await store.put("object", randomBytes(100));
  expect(clock.now()).toBeGreaterThanOrEqual(until);
});

it("gives up sooner while the bucket keeps failing, and never retries a refusal", async () => {
  const { server, store, clock } = await openStore();
  const countRetries = async (status: number, code: string) => {
    server.respond = refuse(status, code);
    await expect(store.get("object")).rejects.toThrow(`responded with ${status} ${code}`);
    return clock.sleeps.splice(0).length;
  };
  expect(await countRetries(403, "AccessDenied")).toBe(0);
  expect(await countRetries(503, "SlowDown")).toBe(7);
  expect(await countRetries(503, "SlowDown")).toBe(2);
});

it("accepts Google's 404 for a deleted object, but not a missing bucket", async () => {
  const { server, store } = await openStore();
  server.respond = refuse(404, "NoSuchKey");
  await store.remove("object");
  server.respond = refuse(404, "NoSuchBucket");
  await expect(store.remove("object")).rejects.toThrow("create the bucket");
});

it.each([0, 100, 3_000_000])("uploads %i bytes with their length and checksum", async (size) => {
  const { server, store } = await openStore();
  const bytes = randomBytes(size);
  let received = {};
  server.respond = (request, response) =>
    void buffer(request).then((body) => {
      received = { ...request.headers, isWhole: body.equals(bytes) };
      response.end();
    });
  await store.put("object", bytes);
  const checksum = hash("md5", bytes, "base64");
  expect(received).toMatchObject({
    isWhole: true,
    "content-length": `${size}`,
    "content-md5": checksum,
  });
});

longTest("continues an upload that takes longer than the limit on silence", async () => {
  const { server, store } = await openStore();
  // Several times what the buffers of both sockets can hold.
  const bytes = Buffer.alloc(64 * 1024 ** 2);
  const bytesPerMs = bytes.length / 25_000;
  let received = 0;
  const readSlowly = async (body: AsyncIterable<Buffer>) => {
    for await (const piece of body) {
      received += piece.length;
      await sleep(piece.length / bytesPerMs);
    }
  };
  server.respond = (request, response) => void readSlowly(request).finally(() => response.end());
  await store.put("pack", bytes);
  expect(received).toBe(bytes.length);
});

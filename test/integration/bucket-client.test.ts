/** Responses of S3 providers that SeaweedFS, the server of `test:bucket`, never gives. */
import { hash, randomBytes } from "node:crypto";
import type { RequestListener } from "node:http";
import { buffer } from "node:stream/consumers";
import { expect, it } from "vitest";
import { accept, openStore } from "./bucket-server.ts";

const refuse =
  (status: number, code: string): RequestListener =>
  (_request, response) =>
    response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);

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

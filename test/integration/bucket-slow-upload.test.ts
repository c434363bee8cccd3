/** Uploads to an S3 provider that reads slowly. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it } from "vitest";
import { openStore } from "./bucket-server.ts";

it("continues an upload that takes longer than the limit on silence", async () => {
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

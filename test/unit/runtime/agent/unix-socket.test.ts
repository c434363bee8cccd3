import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connectUnix } from "../../../../src/runtime/agent/unix-socket.ts";

test("large reads keep all bytes in order, before the first listener and over pauses", async () => {
  const dir = mkdtempSync(join(tmpdir(), "tc-socket-"));
  const sent = randomBytes(2_000_000);
  const server = createServer((socket) => socket.end(sent)).listen(join(dir, "socket"));
  onTestFinished(() => {
    server.close();
    rmSync(dir, { recursive: true });
  });
  await once(server, "listening");
  const socket = await connectUnix(join(dir, "socket"), { largeReads: true });
  await expect.poll(() => socket.readableLength).toBeGreaterThan(0);
  const parts: Buffer[] = [];
  socket.on("data", (bytes: Buffer) => {
    parts.push(bytes);
    socket.pause();
    setImmediate(() => socket.resume());
  });
  await once(socket, "close");
  expect(Buffer.concat(parts).equals(sent)).toBe(true);
});

import { once } from "node:events";
import type { Duplex } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import { PeerWorld } from "../../support/p2p.ts";

const MIB = 1024 ** 2;
const world = new PeerWorld();
afterEach(() => world.end());

async function pipeTo(serve: (pipe: Duplex) => void): Promise<Duplex> {
  const [one, two] = await world.cluster(2);
  if (one?.pipes === undefined || two?.pipes === undefined) throw new Error("there are no pipes");
  two.pipes.accept((pipe) => serve(pipe.on("error", () => undefined)));
  return (await one.pipes.connect(two.peerId)).on("error", () => undefined);
}

// An exception in the stream's listener fails the test run, as it would end a daemon.
test("a reader may close a pipe while it is given bytes, as HTTP does after garbage", async () => {
  const pipe = await pipeTo((other) => other.on("data", () => other.destroy()).write("hello"));
  await once(pipe, "data");
  pipe.write("garbage");
  await new Promise((resolve) => pipe.once("close", resolve));
  expect(pipe.errored).toMatchObject({ name: "StreamResetError" });
});

test("a writer is never far ahead of its reader", async () => {
  let read = 0;
  const pipe = await pipeTo((other) => other.on("data", ({ length }: Buffer) => (read += length)));
  for (let written = MIB; written <= 12 * MIB; written += MIB) {
    await new Promise((resolve) => pipe.write(Buffer.alloc(MIB), resolve));
    expect(written - read).toBeLessThanOrEqual(8 * MIB);
  }
});

test("a slow reader gets all that was written before the writer closed, as HTTP does", async () => {
  const size = 40 * MIB;
  const pipe = await pipeTo((other) => other.end(Buffer.alloc(size), () => other.destroy()));
  let read = 0;
  for await (const bytes of pipe) {
    read += (bytes as Buffer).length;
    await setTimeout(20);
  }
  expect(read).toBe(size);
});

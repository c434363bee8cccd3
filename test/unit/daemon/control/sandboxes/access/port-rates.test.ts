import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { expect, it } from "vitest";
import { PortRates } from "../../../../../../src/daemon/control/sandboxes/access/port-rates.ts";
import { realClock } from "../../../../../../src/system/clock.ts";

it("shares a sandbox's rate among its connections, and follows a change of the rate", async () => {
  // Time stands still, so the longest wait shows when the last byte may pass.
  const waits: number[] = [];
  const clock = {
    ...realClock,
    monotonic: () => 0,
    sleep: async (ms: number) => void waits.push(ms),
  };
  let rate: number | undefined = 20_000;
  const rates = new PortRates(clock, () => rate);
  const bytes = randomBytes(20_000);
  const written: Uint8Array[] = [];
  const open = (sandboxId: string) =>
    rates.limit(sandboxId, {
      async *output() {
        yield bytes;
      },
      write: async (piece) => written.push(piece) > 0,
      endInput: () => undefined,
      close: () => undefined,
    });
  const read = await Promise.all(["one", "one", "other"].map((id) => buffer(open(id).output())));
  expect(read).toEqual([bytes, bytes, bytes]);
  expect(Math.max(...waits.splice(0))).toBe(1_900);

  const connection = open("one");
  await connection.write(bytes);
  expect([Buffer.concat(written), Math.max(...waits.splice(0))]).toEqual([bytes, 900]);
  rate = undefined;
  await connection.write(bytes);
  expect(waits).toEqual([]);
});

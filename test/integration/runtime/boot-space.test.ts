/** Compares the disk space that a real boot takes with the space that it has reserved. */
import { rmSync } from "node:fs";
import { expect, test } from "vitest";
import type { WithSpace } from "../../../src/domain/index.ts";
import { sumAllocated, walkLiveFiles } from "../../support/live-files.ts";
import { shareGuests } from "./guests.ts";

const SAMPLE_MS = 20;

const on = shareGuests();
const { probe: _probe, ...plain } = on.guest;

const measureData = () => sumAllocated(walkLiveFiles(on.dataDir));

test.each([
  { kind: "base snapshot", guest: plain, memoryMib: 128, usesBase: true },
  { kind: "base snapshot", guest: plain, memoryMib: 2_048, usesBase: true },
  { kind: "template", guest: on.guest, memoryMib: 128, usesBase: false },
])(
  "the boot of a $kind of $memoryMib MiB takes no more space than it has reserved",
  async ({ guest, memoryMib, usesBase }) => {
    // An earlier start may have booted the base.
    rmSync(on.sandboxDir(".bases"), { recursive: true, force: true });
    const boots: { reservedBytes: number; usedBytes: number }[] = [];
    const withSpace: WithSpace = async (reservedBytes, work) => {
      const before = measureData();
      let peak = before;
      const sample = () => (peak = Math.max(peak, measureData()));
      const timer = setInterval(sample, SAMPLE_MS);
      const result = await work().finally(() => clearInterval(timer));
      boots.push({ reservedBytes, usedBytes: sample() - before });
      return result;
    };
    const input = on.bootOf(`boot-${memoryMib}-${usesBase}`, { ...guest, memoryMib });
    on.keep(await on.driver.makeSnapshot({ ...input, usesBase }, { withSpace }));
    // A template first boots its base, and then saves its own guest.
    expect(boots).toHaveLength(usesBase ? 1 : 2);
    for (const { reservedBytes, usedBytes } of boots) {
      expect(usedBytes).toBeGreaterThan(reservedBytes / 4);
      expect(usedBytes).toBeLessThan(reservedBytes);
    }
  },
);

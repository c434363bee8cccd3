/** Both ways to read the memory of a guest give the same, also above the devices at 3 GiB. */
import { createHash } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { BACKING_FILES, VM_FILES } from "../../../src/daemon/runtime/qemu/command.ts";
import { ProcessMemory, type MemoryReader } from "../../../src/daemon/runtime/qemu/guest-memory.ts";
import { MonitorMemory } from "../../../src/daemon/runtime/qemu/monitor-memory.ts";
import { Qmp } from "../../../src/daemon/runtime/qemu/qmp.ts";
import { WrittenPages, type Run } from "../../../src/daemon/runtime/qemu/written-pages.ts";
import { fetchGuest, webGuest } from "../../support/guest.ts";
import { realClock } from "../../support/real-clock.ts";
import { bootGuests } from "./guests.ts";

const MEMORY_MIB = 3_200;
const on = bootGuests(webGuest({ memoryMib: MEMORY_MIB }));

/** Returns the saved content of each run of pages, as a digest. */
async function save(reader: MemoryReader, written: readonly Run[]): Promise<string[]> {
  const file = await open(join(on.short, "saved"), "w+");
  try {
    await reader.prepare();
    await (
      await reader.take(file)
    )();
    const digests: string[] = [];
    for (const { bytes, offset } of written) {
      const { buffer } = await file.read(Buffer.alloc(bytes), 0, bytes, offset);
      digests.push(createHash("sha256").update(buffer).digest("hex"));
    }
    return digests;
  } finally {
    await file.close();
    await reader.close();
  }
}

test("QEMU's monitor gives the same written pages as its process", async () => {
  const { pid, ...sandbox } = await on.restore("large");
  await fetchGuest(sandbox, "/cgi-bin/fill");
  const vmDir = on.sandboxDir("large");
  const qmp = await Qmp.open(join(vmDir, VM_FILES.qmp), realClock);
  await qmp.execute("stop");
  const { ino } = statSync(join(vmDir, BACKING_FILES.memory));
  const pages = await WrittenPages.open(pid!, ino, MEMORY_MIB * 1_048_576);
  const written = await pages.list();
  expect(written.some(({ offset }) => offset >= 3 * 2 ** 30)).toBe(true);

  const direct = await save(await ProcessMemory.open(pid!, pages), written);
  expect(await save(new MonitorMemory(qmp, vmDir, pages), written)).toEqual(direct);
  expect(existsSync(join(vmDir, "scratch/memory"))).toBe(false);
  await pages.close();
  qmp.close();
});

/** Both ways to read the memory of a guest give the same, also above the devices at 3 GiB. */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { inBatches } from "../../../src/runtime/memory/page-reader.ts";
import { PAGE_BYTES, readSavedMemory } from "../../../src/runtime/memory/saved-memory.ts";
import { VM_FILES } from "../../../src/runtime/qemu/command.ts";
import { ProcessMemory, type MemoryReader } from "../../../src/runtime/qemu/memory/guest-memory.ts";
import { MonitorMemory } from "../../../src/runtime/qemu/memory/monitor-memory.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import { WrittenPages } from "../../../src/runtime/qemu/memory/written-pages.ts";
import { backingFile } from "../../../src/runtime/vm/folders/vm-folder.ts";
import { fetchGuest, webGuest } from "../../support/guest.ts";
import { realClock } from "../../support/real-clock.ts";
import { bootGuests } from "./guests.ts";

const MEMORY_MIB = 3_200;
const on = bootGuests(webGuest({ memoryMib: MEMORY_MIB }));

/** Returns a digest of the written pages and their numbers. */
async function save(reader: MemoryReader, { prepares = true } = {}): Promise<string> {
  try {
    if (prepares) await reader.prepare();
    const { runs, read } = await reader.take();
    const digest = createHash("sha256");
    for (const { page, count } of [...inBatches(runs)].flat()) {
      const pages = Buffer.alloc(count * PAGE_BYTES);
      read(page, pages);
      for (let at = 0; at < count; at++) {
        digest
          .update(`${page + at}`)
          .update(pages.subarray(at * PAGE_BYTES, (at + 1) * PAGE_BYTES));
      }
    }
    return digest.digest("hex");
  } finally {
    await reader.close();
  }
}

test("QEMU's monitor gives the same written pages as its process", async () => {
  const { pid, ...sandbox } = await on.restore("large");
  await fetchGuest(sandbox, "/note");
  // `fetchGuest` would repeat a slow request while the guest still works on the first one.
  const { host, port } = sandbox.ports["80"]!;
  expect(await (await fetch(`http://${host}:${port}/cgi-bin/fill`)).text()).toBe("written");
  const vmDir = on.sandboxDir("large");
  const qmp = await Qmp.open(join(vmDir, VM_FILES.qmp), realClock);
  await qmp.execute("stop");
  const pages = await WrittenPages.open(pid!, await readSavedMemory(vmDir, backingFile));
  expect((await pages.list()).some(({ page }) => page * PAGE_BYTES >= 3 * 2 ** 30)).toBe(true);

  const direct = await save(await ProcessMemory.open(pid!, pages, undefined));
  const overflow = join(on.short, "overflow");
  expect(await save(await ProcessMemory.open(pid!, pages, overflow))).toBe(direct);
  // Without a buffer, every page goes through the file.
  const unbuffered = await ProcessMemory.open(pid!, pages, overflow);
  expect(await save(unbuffered, { prepares: false })).toBe(direct);
  expect(existsSync(overflow)).toBe(false);
  expect(await save(new MonitorMemory(qmp, vmDir, pages))).toBe(direct);
  expect(existsSync(join(vmDir, "scratch/memory"))).toBe(false);
  await pages.close();
  qmp.close();
});

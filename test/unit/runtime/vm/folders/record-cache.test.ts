/** The records of VMs, as the regular list reads them. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { RecordCache } from "../../../../../src/runtime/vm/folders/record-cache.ts";
import { VM_RECORD, writeVmRecord } from "../../../../../src/runtime/vm/folders/vm-folder.ts";

const versions = { guest_image_version: "", agent_version: "", kernel_version: "", extra: {} };
const machine = { memoryMib: 128, cpus: 1, cpu: "max", volumeDrives: [] };
const origin = { ...machine, diskBytes: 1, rootfsPath: "none", versions };

test("parses a record once, and notices when it is replaced, damaged or removed", async () => {
  const dir = mkdtempSync(join(tmpdir(), "templatecenter-records-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const cache = new RecordCache();
  const read = async () => (await cache.readAll([dir]))[0];
  const write = (pid: number) =>
    writeVmRecord(dir, {
      origin,
      process: { pid, startTicks: "1" },
      sandbox: { sandboxId: "sb", templateId: "tpl", pid, ports: {}, timings: {} },
    });
  await write(1);
  expect(await read()).toBe(await read());
  await write(2);
  expect(await read()).toMatchObject({ process: { pid: 2 } });
  writeFileSync(join(dir, VM_RECORD), "{");
  expect(await read()).toBeUndefined();
  await write(3);
  expect(await read()).toMatchObject({ process: { pid: 3 } });
  rmSync(join(dir, VM_RECORD));
  expect(await read()).toBeUndefined();
});

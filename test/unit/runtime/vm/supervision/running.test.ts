/** When the regular list checks a sandbox's VM. Real VMs are in integration/runtime/kept-faults. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { Hypervisor, OwnVm } from "../../../../../src/runtime/vm/hypervisor.ts";
import { startTicks } from "../../../../../src/system/processes/process-id.ts";
import { RunningSandboxes } from "../../../../../src/runtime/vm/supervision/running.ts";
import { writeVmRecord } from "../../../../../src/runtime/vm/folders/vm-folder.ts";
import { manualClock, recordedLog } from "../../../../support/storage.ts";

const versions = { guest_image_version: "", agent_version: "", kernel_version: "", extra: {} };
const machine = { memoryMib: 128, cpus: 1, cpu: "max", volumeDrives: [] };
const origin = { ...machine, diskBytes: 1, rootfsPath: "none", versions };

/** The sandboxes are sb-0, sb-1 and so on. This process stands for the process of each. */
async function createSandboxes(count: number) {
  const sandboxesDir = mkdtempSync(join(tmpdir(), "templatecenter-running-"));
  onTestFinished(() => rmSync(sandboxesDir, { recursive: true }));
  let now = 0;
  const clock = { ...manualClock(), monotonic: () => now };
  const hypervisor = { label: "QEMU", find: async () => [] } as unknown as Hypervisor;
  const deps = { hypervisor, sandboxesDir, clock, log: recordedLog(), onAdopted: () => undefined };
  const sandboxes = new RunningSandboxes({ ...deps, owns: () => true });
  const id = { pid: process.pid, startTicks: (await startTicks(process.pid))! };
  const suspenders = new Map<string, () => void>();
  const checked: string[] = [];
  const add = async (sandboxId: string) => {
    let state = "running";
    const dir = sandboxes.folder(sandboxId);
    mkdirSync(dir);
    const sandbox = { sandboxId, templateId: "tpl", pid: id.pid, ports: {}, timings: {} };
    await writeVmRecord(dir, { process: id, sandbox, origin });
    const status = async () => {
      checked.push(sandboxId);
      return { state, detail: state };
    };
    const onSuspend = (listener: () => void) =>
      suspenders.set(sandboxId, () => {
        state = "suspended";
        listener();
      });
    sandboxes.set(sandboxId, { process: { id }, status, onSuspend } as unknown as OwnVm);
  };
  await Promise.all(Array.from({ length: count }, (_, at) => add(`sb-${at}`)));
  const checkedAfter = async (ms: number) => {
    now += ms;
    await sandboxes.list();
    return checked.splice(0);
  };
  return { sandboxes, checkedAfter, suspend: (name: string) => suspenders.get(name)?.() };
}

test.each([
  [2, 15_000],
  [100, 20_000],
  [300, 40_000],
])("%i sandboxes are checked every %i ms", async (count, intervalMs) => {
  const { checkedAfter } = await createSandboxes(count);
  expect(await checkedAfter(intervalMs - 1)).toEqual([]);
  expect(await checkedAfter(1)).toHaveLength(count);
});

test("a guest's response replaces a check, unless the guest was suspended", async () => {
  const { sandboxes, checkedAfter, suspend } = await createSandboxes(2);
  await checkedAfter(10_000);
  sandboxes.health.confirmRunning("sb-0");
  expect(await checkedAfter(5_000)).toEqual(["sb-1"]);
  suspend("sb-0");
  // A response that was sent before the suspension may arrive after its report.
  for (let lists = 0; lists < 2; lists++) {
    sandboxes.health.confirmRunning("sb-0");
    expect(await checkedAfter(0)).toEqual(["sb-0"]);
  }
});

test("a list does not bring back a sandbox that was deleted while it read the folders", async () => {
  const { sandboxes } = await createSandboxes(2);
  const listing = sandboxes.list();
  sandboxes.delete("sb-0");
  await listing;
  expect(sandboxes.known()).toEqual(["sb-1"]);
});

/** A daemon with real guests on a disk of 1 GiB, and projects with disk quotas. */
import { afterAll, beforeAll, expect } from "vitest";
import type { QuotaStatus, SandboxInfo } from "../../../src/domain/index.ts";
import { addCustomer, callsWith, type Call } from "../../support/customers.ts";
import { waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { SmallDisk } from "../../support/small-disk.ts";

export const MIB = 1024 ** 2;
export let disk: SmallDisk;
export let daemon: TestDaemon;
export let admin: Call;

/** Registers this setup's hooks in the calling test file. */
export function useSmallDiskNode(): void {
  beforeAll(async () => {
    disk = await SmallDisk.make(1_024 * MIB);
    ({ daemon } = await startWebDaemon([], { dataDir: disk.path }));
    const made = await daemon.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
    admin = callsWith([daemon], String(made.body["token"]));
  });
  afterAll(async () => {
    await daemon.remove();
    await disk.remove();
  });
}

export const exec = (id: string, script: string) => daemon.cli(["exec", id, "sh", "-c", script]);
export const get = async (id: string) =>
  (await admin(0, "GET", `/v1/sandboxes/${id}`)).body as SandboxInfo;
export const untilStopped = (id: string) =>
  waitFor(`the stop of ${id}`, async () => (await get(id)).status === "STOPPED");
export const write = (path: string, mib: number) =>
  `busybox dd if=/dev/zero of=${path} bs=1M count=${mib} conv=fsync 2>/dev/null`;
/** Only the node ends this command. */
export const writeAndWait = (path: string, mib: number) => `${write(path, mib)}; busybox sleep 600`;

export async function customer(name: string, maxDiskMib: number) {
  const made = await addCustomer([daemon], admin, name, { max_disk_bytes: maxDiskMib * MIB });
  const start = (more: Row = {}) =>
    made.call(0, "POST", "/v1/sandboxes", { template_id: "web", ...more });
  const run = async (more: Row = {}) => {
    const { status, body } = await start(more);
    expect(status, JSON.stringify(body)).toBe(201);
    return String(body["sandbox_id"]);
  };
  const quota = async () =>
    (await made.call(0, "GET", `/v1/projects/${name}/quota`)).body as QuotaStatus;
  return { ...made, start, run, quota };
}

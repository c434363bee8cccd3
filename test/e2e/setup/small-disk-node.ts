/** A daemon with real guests on a disk of 1 GiB, and projects with disk quotas. */
import { statfs } from "node:fs/promises";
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
export function useSmallDiskNode(flags: string[] = []): void {
  beforeAll(async () => {
    disk = await SmallDisk.make(1_024 * MIB);
    ({ daemon } = await startWebDaemon(flags, { dataDir: disk.path }));
    await daemon.request("PUT", "/v1/templates/web/sharing", { shared: true });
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

/** Writes a file that has no zeros, and no two equal clusters. */
export const writeData = (path: string, mib: number) =>
  `busybox head -c ${MIB - 7} /dev/urandom >/dev/shm/seed; ` +
  `cat $(busybox yes /dev/shm/seed | busybox head -n ${mib}) >${path}; busybox sync`;

/** Runs a script that must succeed. @returns its output */
export async function succeed(id: string, script: string): Promise<string> {
  const { code, stdout, stderr } = await exec(id, script);
  expect(code, stderr).toBe(0);
  return stdout;
}

/** Reads the files from the disk, not from the guest's cache. */
export const checksum = (id: string, paths: string) =>
  succeed(id, `echo 3 >/proc/sys/vm/drop_caches; busybox md5sum ${paths}`);

export async function measureFreeMib(): Promise<number> {
  disk.sync();
  const { bavail, bsize } = await statfs(disk.path);
  return (bavail * bsize) / MIB;
}

/** For each test a daemon whose sandbox `work` has a snapshot, and notes on disk and in memory. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { runShell } from "../../support/guest-shell.ts";
import { readQemuVersion } from "../../support/host.ts";

export const VERSION = readQemuVersion();
export const increase = (digit: RegExp) =>
  VERSION.replace(digit, (found) => `${(Number(found) + 1) % 10}`);

export let daemon: TestDaemon;
export let dir: string;
export let snapshot: string;

export const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
export const run = (body: object) => daemon.request("POST", "/v1/sandboxes", body);
export const readNotes = (id: string) =>
  runShell(daemon, id, "cat /note /dev/shm/note 2>/dev/null; true");
export async function takeSnapshot(id: string): Promise<string> {
  const { body } = await daemon.request("POST", `/v1/sandboxes/${id}/snapshots`, {});
  return String(body["snapshot_id"]);
}

/** Registers this setup's hooks in the calling test file. */
export function useUpdatedHost(): void {
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-host-"));
    ({ daemon } = await startWebDaemon());
    await run({ template_id: "web", sandbox_id: "work", timeout_s: 3_600 });
    await runShell(daemon, "work", "echo disk > /note; busybox sync; echo memory > /dev/shm/note");
    snapshot = await takeSnapshot("work");
  });
  afterEach(async () => {
    await daemon.remove();
    await rm(dir, { recursive: true });
  });
}

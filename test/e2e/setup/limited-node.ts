/** A daemon with real guests under a real memory limit, whose guests can take more than that. */
import { afterAll, afterEach, beforeAll, expect } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { createMemoryCgroup } from "../../support/memory-cgroup.ts";
import { cli } from "../../support/web-cluster.ts";

/** Admits three idle guests, or a build, while the daemon still has the memory of its start. */
export const LIMIT_MIB = 704;

let cgroup: ReturnType<typeof createMemoryCgroup>;
export let daemon: TestDaemon;

/** Registers this setup's hooks in the calling test file. */
export function useLimitedNode(): void {
  beforeAll(async () => {
    cgroup = createMemoryCgroup(LIMIT_MIB);
    ({ daemon } = await startWebDaemon([], { cgroup: cgroup.dir }));
  });
  afterEach(async () => {
    expect(cgroup.countKills()).toBe(0);
    for (const { sandbox_id } of await daemon.items("/v1/sandboxes"))
      await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  });
  afterAll(async () => {
    await daemon.remove();
    await cgroup.remove();
  });
}

/** Flags for a sandbox that can hold 560 MiB in /dev/shm. */
export const LARGE = `--memory ${LIMIT_MIB}m --shm-size 560m`;

export const runLarge = (name: string): Promise<string> =>
  cli(daemon, `sandbox run web --name ${name} ${LARGE}`);

/** A command that takes that much of the host's memory. */
export const fill = (mib: number): string =>
  `busybox dd if=/dev/zero of=/dev/shm/big bs=1M count=${mib} 2>/dev/null`;

export const sh = (name: string, script: string): Promise<string> =>
  cli(daemon, `exec ${name} sh -ec`, script);

export const untilStatus = (name: string, status: string): Promise<Row> =>
  waitFor(`${name} to be ${status}`, async () => {
    const sandbox = await daemon.get(`/v1/sandboxes/${name}`);
    return sandbox["status"] === status && sandbox;
  });

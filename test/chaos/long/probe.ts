/** Times starts on each host, and watches a sandbox that runs for the whole time. */
import assert from "node:assert/strict";
import { cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../../src/client/library/index.ts";
import { median } from "./growth.ts";
import { runScript } from "./library-user.ts";
import type { Measures } from "./measure.ts";
import type { UserDeps } from "./user.ts";

const STARTS_PER_HOST = 2;
const MAX_BUSY_CORES = 0.8;
const LOAD_SAMPLE_MS = 500;
const MAX_LOAD_SAMPLES = 20;

const readIdleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);

/**
 * After a round, the hosts still delete, pack and copy for a while, and that work would count as
 * time of a start. The wait is bounded, so work that never ends still makes the starts slower.
 */
async function waitForIdleCores(): Promise<void> {
  for (let sample = 0; sample < MAX_LOAD_SAMPLES; sample++) {
    const [began, idleMs] = [performance.now(), readIdleMs()];
    await sleep(LOAD_SAMPLE_MS);
    const idleCores = (readIdleMs() - idleMs) / (performance.now() - began);
    if (cpus().length - idleCores <= MAX_BUSY_CORES) return;
  }
}

export interface Probe {
  /** @throws if a start fails, or the lasting sandbox has lost its memory */
  measure(nodes: readonly string[]): Promise<Measures>;
}

/** @param node a host that is never replaced */
export async function startProbe({ url, token, images }: UserDeps, node: string): Promise<Probe> {
  const client = new Client({ server: url, token });
  const { reference, check } = await images.push(1);
  const command = "echo kept >/dev/shm/word; while date; do sleep 10; done";
  const lasting = await client.run(reference, { command, node });
  return {
    async measure(nodes) {
      assert.equal(await runScript(lasting, `${check} && cat /dev/shm/word`), "kept\n");
      await waitForIdleCores();
      const times: number[] = [];
      for (const name of nodes.flatMap((name) => Array<string>(STARTS_PER_HOST).fill(name))) {
        const began = performance.now();
        const sandbox = await client.run(reference, { idle: true, node: name, timeout_s: 600 });
        await runScript(sandbox, "true");
        times.push(performance.now() - began);
        await sandbox.delete();
      }
      return { "time of a start": median(times) };
    },
  };
}

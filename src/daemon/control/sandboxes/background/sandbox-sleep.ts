/** Puts sandboxes to sleep: after their idle time, or earlier when others need their memory. */
import { errorText, findConcurrency, isAppError } from "../../../../domain/index.ts";
import type { Claim } from "../../quotas/claims.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { SandboxContext } from "../context.ts";
import { IdleWatch, MIN_IDLE_MS } from "./idle-watch.ts";
import { notePortUse } from "./timeouts.ts";
import type { Reclaimer } from "../admission/memory-admission.ts";
import { measureSave, withSaveSpace } from "../operations/pause.ts";
import type { Sandbox } from "../state/sandbox.ts";

export class SandboxSleep implements Reclaimer {
  readonly #context: SandboxContext;
  readonly #idle: IdleWatch;
  readonly #due: WorkQueue;

  constructor(context: SandboxContext) {
    this.#context = context;
    this.#due = context.queues.create({
      name: "sandbox-sleep",
      concurrency: findConcurrency(context.cpuCount).sleeps,
      findProject: (id) => context.registry.get(id)?.info.project,
      retry: { firstMs: 60_000, maxMs: 60_000 },
      isDue: (id) => context.registry.get(id)?.state.kind === "running",
      run: (id) => {
        const sandbox = context.registry.require(id);
        return this.#attempt(sandbox, (sandbox.info.sleep_after_s ?? Infinity) * 1_000);
      },
    });
    this.#due.start();
    this.#idle = new IdleWatch(context, (id) => this.#due.add(id));
  }

  reclaimableBytes(): number {
    return this.#listIdle().reduce((sum, { bytes }) => sum + bytes, 0);
  }

  async reclaim(bytes: number): Promise<boolean> {
    const { registry, clock, log } = this.#context;
    if (this.reclaimableBytes() < bytes) {
      // Sandboxes that are falling asleep free memory, which the caller then measures.
      const falling = registry.all().filter(({ operation }) => operation === "sleep");
      await Promise.all(falling.map((sandbox) => sandbox.untilOperationEnds()));
      return falling.length > 0;
    }
    const chosen: Sandbox[] = [];
    for (const sleeper of this.#listIdle()) {
      if (bytes > 0) chosen.push(sleeper.sandbox);
      bytes -= sleeper.bytes;
    }
    const attempts = chosen.map(async (sandbox) => {
      await this.#attempt(sandbox, MIN_IDLE_MS).catch((error: unknown) => {
        const fields = { sandbox_id: sandbox.id, reason: errorText(error) };
        log.warn("an idle sandbox could not be put to sleep, and runs on", fields);
      });
      // If the sandbox still runs, the caller's next round must not choose it again.
      sandbox.readings.idle?.idleness.noteUse(clock.monotonic());
    });
    await Promise.all(attempts);
    return true;
  }

  close(): void {
    this.#idle.close();
    void this.#due.stop();
  }

  #listIdle = () =>
    this.#idle.listIdle().filter(({ sandbox }) => this.#due.lastError(sandbox.id) === undefined);

  /** Never waits for the lock: two wakes that need each other's memory would wait for ever. */
  async #attempt(sandbox: Sandbox, idleMs: number): Promise<void> {
    const { driver, admission, clock, log } = this.#context;
    const { sleep } = driver;
    if (sleep === undefined || sandbox.operation !== undefined) return;
    await sandbox.run("sleep", async (signal) => {
      if (sandbox.stops > 0 || (await this.#idle.readIdleMs(sandbox)) < idleMs) return;
      const { available, detail: reason } = await driver.probe({ signal });
      if (!available) {
        log.debug("an idle sandbox stays awake, because it could not be woken", {
          sandbox_id: sandbox.id,
          reason,
        });
        return sandbox.readings.idle?.idleness.noteUse(clock.monotonic());
      }
      // The process that knows of the last connection ends now.
      await notePortUse(this.#context, sandbox);
      const save = async () => {
        signal.throwIfAborted();
        await sandbox.commit({ type: "fall_asleep" });
        if (await sleep.begin(sandbox.id, { signal })) await sandbox.record({ type: "sleep" });
      };
      let claim: Claim | undefined;
      try {
        const { bytes, newBytes } = await measureSave(this.#context, sandbox);
        claim = await admission.claimPause(sandbox, bytes);
        // Nobody has asked for a sleep, so it does not take the last of the disk.
        await withSaveSpace(this.#context, sandbox, save, newBytes, "snapshot");
        await sandbox.measureDisk();
      } catch (error) {
        // Without disk quota the sandbox stays awake for another idle period.
        if (isAppError(error, "quota_exceeded"))
          sandbox.readings.idle?.idleness.noteUse(clock.monotonic());
        else if (!signal.aborted) throw error;
      } finally {
        claim?.done();
        if (sandbox.state.kind === "falling_asleep") await sandbox.record({ type: "cancel" });
      }
    });
  }
}

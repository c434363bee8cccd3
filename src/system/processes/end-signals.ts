/**
 * A VM that gets SIGTERM, SIGINT or SIGHUP leaves the signal pending while its guest flushes: see
 * native/host/open-shim/shutdown.c. That is how the daemon learns that the host shuts down.
 */
import { readFile } from "node:fs/promises";
import { constants } from "node:os";
import type { Clock } from "../../domain/index.ts";
import { isAliveSync, type ProcessId } from "./process-id.ts";

const { SIGTERM, SIGINT, SIGHUP } = constants.signals;
const END_SIGNALS = [SIGTERM, SIGINT, SIGHUP].reduce((mask, bit) => mask | (1 << (bit - 1)), 0);
/** A VM waits three seconds after each signal. */
const DEFER_PERIOD_MS = 500;

export async function hasEndSignal({ pid }: ProcessId): Promise<boolean> {
  const status = await readFile(`/proc/${pid}/status`, "latin1").catch(() => "");
  const [, pending = "0"] = /^ShdPnd:\s*\w*(\w{4})$/m.exec(status) ?? [];
  return (parseInt(pending, 16) & END_SIGNALS) !== 0;
}

/**
 * Keeps the VMs from ending until the result is called, or this process stalls or exits. A VM without
 * a handler ignores the signal, as every process does by default.
 */
export function deferEnds(vms: readonly ProcessId[], clock: Clock): () => void {
  let timer: { cancel(): void };
  const defer = () => {
    for (const vm of vms) {
      try {
        if (isAliveSync(vm)) process.kill(vm.pid, "SIGURG");
      } catch {
        // The VM has just ended.
      }
    }
    timer = clock.after(DEFER_PERIOD_MS, defer);
  };
  defer();
  return () => timer.cancel();
}

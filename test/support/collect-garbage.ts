import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/** Collects all unreachable objects, and lets their finalizers run. */
export async function collectGarbage(): Promise<void> {
  setFlagsFromString("--expose-gc");
  // The target of a weak reference stays alive until the current turn ends.
  await setImmediate();
  (runInNewContext("gc") as () => void)();
  // V8 runs the finalizers of one registry in each turn.
  for (let turn = 0; turn < 10; turn++) await setImmediate();
}

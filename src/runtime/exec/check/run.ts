/**
 * Runs `runtime check`: tests an executable against each rule of docs/reference/exec-driver.md, one
 * by one.
 */
import { errorText } from "../../../domain/index.ts";
import { CALL_CHECKS } from "./calls.ts";
import { CheckContext, Unreached, Violation, type Check, type CheckDeps } from "./context.ts";
import { GUEST_CHECKS } from "./guests.ts";
import { OPTIONAL_CHECKS } from "./optional.ts";

export interface CheckResult {
  readonly id: string;
  readonly rule: string;
  readonly result: "ok" | "failed" | "not offered" | "not reached";
  /** Finding of the check, with the executable's own message. */
  readonly detail: string;
  readonly milliseconds: number;
}

/** Checks of the overall result. They run last, after everything was stopped. */
const LAST_CHECKS: readonly Check[] = [
  {
    id: "nothing-left",
    rule: "no process is left once all instances are stopped",
    async run(on) {
      await on.template();
      await on.clear();
      await on.assertNoProcess(on.dir, "at the end");
    },
  },
  {
    id: "rootfs-unchanged",
    rule: "the root filesystem is never written to",
    async run(on) {
      await on.template();
      const hash = await on.hashFiles(on.rootfsPath);
      if (hash !== on.rootfsHash) throw new Violation("its bytes have changed");
    },
  },
];

export const CHECKS: readonly Check[] = [
  ...CALL_CHECKS,
  ...GUEST_CHECKS,
  ...OPTIONAL_CHECKS,
  ...LAST_CHECKS,
];

/**
 * @param options.only ids of the checks to run; default: all
 * @param options.onResult called with each result at once
 */
export async function runChecks(
  deps: CheckDeps,
  options: {
    only?: readonly string[];
    signal?: AbortSignal;
    onResult?: (result: CheckResult) => void;
  } = {},
): Promise<CheckResult[]> {
  const on = new CheckContext(deps);
  await on.remember();
  const results: CheckResult[] = [];
  try {
    for (const check of CHECKS) {
      options.signal?.throwIfAborted();
      if (options.only !== undefined && !options.only.includes(check.id)) continue;
      const result = await runOne(check, on);
      results.push(result);
      options.onResult?.(result);
    }
    return results;
  } finally {
    await on.clear();
    await on.killLeft();
  }
}

async function runOne({ id, rule, needs, run }: Check, on: CheckContext): Promise<CheckResult> {
  const began = on.clock.monotonic();
  const as = (result: CheckResult["result"], detail: string): CheckResult => {
    return { id, rule, result, detail, milliseconds: Math.round(on.clock.monotonic() - began) };
  };
  try {
    if (needs !== undefined && !(await on.offers(needs))) return as("not offered", needs);
    await run(on);
    return as("ok", "");
  } catch (error) {
    return as(error instanceof Unreached ? "not reached" : "failed", errorText(error));
  }
}

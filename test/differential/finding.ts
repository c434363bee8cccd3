/** Compares the results of the product and the reference. */
import { setTimeout as sleep } from "node:timers/promises";
import { countAccepted } from "./accepted.ts";

/** Shorter than the 30 seconds after which a guest's cache hides a lost notice of a change. */
const MAX_DELAY_MS = 15_000;
/** Attempts take longer on a busy host, which extends the time. */
const MIN_ATTEMPTS = 20;

export class Finding extends Error {}

export interface Results {
  readonly product: string;
  readonly reference: string;
  /** Shown with a finding, but not compared. */
  readonly detail?: string;
}

function markDifferences(text: string, other: string): string {
  const others = new Set(other.split(/[\t\n]/));
  const lines = text.split(/[\t\n]/).filter((line) => line !== "");
  return lines.map((line) => `${others.has(line) ? " " : "!"} ${line}`).join("\n");
}

/** @throws Finding */
export function assertEqual(what: string, { product, reference, detail = "" }: Results): void {
  if (product === reference) return;
  throw new Finding(
    `${what} differs\nproduct:\n${markDifferences(product, reference)}\nreference:\n${markDifferences(reference, product)}\n${detail}`,
  );
}

/** Repeats an observation until both sides agree. @throws Finding */
export async function awaitEqual(what: string, observe: () => Promise<Results>): Promise<void> {
  const began = performance.now();
  for (let attempt = 1; ; attempt++) {
    const isLast = attempt >= MIN_ATTEMPTS && performance.now() - began > MAX_DELAY_MS;
    const results = await observe();
    if (isLast || results.product === results.reference) return assertEqual(what, results);
    if (attempt === 1) countAccepted("delay");
    await sleep(Math.min(1_000, 4 * attempt ** 2));
  }
}

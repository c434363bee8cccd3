/** A difference between the cluster and the model. */
import { setTimeout as sleep } from "node:timers/promises";

export class Finding extends Error {
  /** A shortened sequence has to fail with the kind of the original failure. */
  readonly kind: string;

  constructor(kind: string, detail: string) {
    super(`${kind}: ${detail}`);
    this.kind = kind;
  }
}

const MAX_WAIT_MS = 120_000;
const MAX_POLL_MS = 1_000;

/** Waits until `compare` lists no difference, because gossip and repairs take time. */
export async function awaitAgreement(kind: string, compare: () => Promise<string[]>) {
  const deadline = performance.now() + MAX_WAIT_MS;
  for (let pollMs = 50; ; pollMs = Math.min(2 * pollMs, MAX_POLL_MS)) {
    const differences = await compare().catch((error: unknown) => [String(error)]);
    if (differences.length === 0) return;
    if (performance.now() > deadline) throw new Finding(kind, differences.join("\n"));
    await sleep(pollMs);
  }
}

/** Waits for work in the background, which must outlast a missing quorum or a full disk. */
import { backoffMs, errorText } from "../../../domain/index.ts";
import type { WebhookDeps } from "./ports.ts";

type Deps = Pick<WebhookDeps, "clock" | "log" | "stopping">;

const BACKOFF = { firstMs: 500, maxMs: 5_000 };
/** Items between two turns of the event loop, and writes that run at once. */
const SLICE = 64;

/** Waits without keeping the process alive. */
const pause = ({ clock }: Deps, ms: number): Promise<void> =>
  new Promise((resolve) => void clock.after(ms, resolve));

/** Repeats a write until it succeeds or the daemon stops. Never rejects. */
export async function untilWritten(deps: Deps, write: () => Promise<unknown>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await write();
      return;
    } catch (error) {
      deps.log.debug("an outbox cannot be written now", { reason: errorText(error) });
    }
    if (!deps.stopping.aborted) await pause(deps, backoffMs(BACKOFF, attempt));
    if (deps.stopping.aborted) return;
  }
}

/** Works through a long list without holding up the event loop. @throws when the daemon stops */
export async function inSlices<T>(
  deps: Deps,
  items: readonly T[],
  work: (item: T) => unknown,
): Promise<void> {
  for (let at = 0; at < items.length; at += SLICE) {
    if (at > 0) await deps.clock.sleep(0);
    deps.stopping.throwIfAborted();
    await Promise.all(items.slice(at, at + SLICE).map(async (item) => await work(item)));
  }
}

/** Renders an open page again after changes, and yields each version that differs. */
import type { Clock, EventService } from "../../domain/index.ts";
import { Pace } from "./pace.ts";

const SESSION_CHECK_MS = 1_000;
/** Proxies close a connection that is silent for long. */
const PING_MS = 15_000;

interface UpdateDeps {
  readonly clock: Clock;
  readonly events: Pick<EventService, "subscribe">;
  /** Returns undefined for a page that is not live. Its stream only tells of the session's end. */
  readonly render: () => Promise<string | undefined>;
  readonly isAdmitted: () => boolean;
  readonly signal: AbortSignal;
}

/** Yields a blank text as a ping. A slow reader skips versions. Ends with the visitor's session. */
export async function* renderUpdates(deps: UpdateDeps): AsyncGenerator<string> {
  const { clock, events, render, isAdmitted, signal } = deps;
  const pace = new Pace();
  let wake = (): void => undefined;
  using ending = new DisposableStack();
  ending.defer(events.subscribe(({ type }) => pace.noteChange(type) && wake()));
  signal.addEventListener("abort", () => wake());
  let sent: string | undefined = "";
  let sentAt = clock.monotonic();
  while (!signal.aborted && isAdmitted()) {
    const now = clock.monotonic();
    const dueAt = sent === undefined ? Infinity : pace.dueAt;
    if (now >= dueAt) {
      pace.begin(now);
      const before: string | undefined = sent;
      sent = await render();
      pace.end(now, clock.monotonic());
      if (sent === undefined || sent === before) continue;
      sentAt = now;
      yield sent;
    } else if (now - sentAt >= PING_MS) {
      sentAt = now;
      yield "";
    } else {
      const woken = Promise.withResolvers<undefined>();
      wake = () => woken.resolve(undefined);
      const timer = clock.after(Math.min(dueAt - now, SESSION_CHECK_MS), wake);
      await woken.promise;
      timer.cancel();
    }
  }
}

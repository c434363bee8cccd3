/** The event stream of an open page, which sends the page's `<main>` whenever that has changed. */
import type { Hono } from "hono";
import { streamSSE } from "hono/streaming";
import { AppError, LIMITS, callerKey } from "../../domain/index.ts";
import { main, type PageView } from "../frame/layout.ts";
import { renderUpdates } from "../live/updates.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { findAccess } from "./sign-in.ts";

/** A browser has six connections to a node, and needs some for other requests. */
const MAX_PER_SESSION = 4;

interface Reader {
  readonly session: string;
  readonly caller: string;
  /** Aborted when the browser has opened too many other pages. */
  readonly displaced: AbortController;
}

/** Requests the page as its browser would, so that an update equals a fresh load. */
async function renderAgain(site: Hono<UiEnv>, ui: Ui, c: UiContext, url: URL) {
  let view: PageView | undefined;
  const update = {
    // A signed-in visitor is identified again by the cookie, because the session can end.
    caller: c.get("access").name === undefined ? c.get("caller") : undefined,
    from: c.get("from") ?? "",
    take: (shown: PageView) => void (view = shown),
  };
  const headers = { cookie: c.req.header("cookie") ?? "" };
  const response = await site.request(url, { headers }, { update });
  await response.body?.cancel();
  if (view === undefined || view.isStatic === true) return undefined;
  return String(await main(view, ui.pageContext(c)));
}

/** @param site serves the pages below `/ui` */
export function registerStream(app: Hono<UiEnv>, ui: Ui, site: () => Hono<UiEnv>): void {
  const readers = new Set<Reader>();
  app.get("/stream", (c) => {
    const { caller, services, isUpdate } = c.get("visitor");
    if (isUpdate || c.req.raw.method === "HEAD") return c.body(null);
    const displaced = new AbortController();
    const reader = { session: c.get("session").id, caller: callerKey(caller), displaced };
    const others = [...readers].filter((other) => !other.displaced.signal.aborted);
    if (others.filter((other) => other.caller === reader.caller).length >= LIMITS.eventStreams)
      throw new AppError("too_many_requests", "too many streams are open");
    const ofSession = others.filter(({ session }) => session === reader.session);
    ofSession.at(-MAX_PER_SESSION)?.displaced.abort();
    readers.add(reader);
    const page = c.req.query("page");
    const { required, name } = c.get("access");
    const left = new AbortController();
    const updates = renderUpdates({
      clock: ui.clock,
      events: services.events,
      render: async () =>
        page?.startsWith("/ui") ? renderAgain(site(), ui, c, new URL(page, c.req.url)) : undefined,
      isAdmitted() {
        const access = findAccess(c, services.nodeId, ui.signIns);
        return access.required === required && access.name === name;
      },
      signal: AbortSignal.any([left.signal, displaced.signal, ui.signal ?? left.signal]),
    });
    c.header("x-accel-buffering", "no");
    return streamSSE(c, async (stream) => {
      using ending = new DisposableStack();
      ending.defer(() => readers.delete(reader));
      stream.onAbort(() => left.abort());
      await stream.writeSSE({ event: "ping", data: "" });
      // As JSON, because an event stream has no way to carry a carriage return.
      for await (const text of updates)
        await stream.writeSSE({ event: text ? "page" : "ping", data: JSON.stringify(text) });
      if (displaced.signal.aborted) await stream.writeSSE({ event: "displaced", data: "" });
    });
  });
}

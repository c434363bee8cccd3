/** Lists the cluster's sandboxes by the query of E2B's or CubeSandbox's clients. */
import {
  isAppError,
  mayWorkIn,
  type SandboxFilter,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { notOffered } from "./body.ts";
import { readPage, readTime } from "./query.ts";
import type { E2bDeps } from "./route.ts";
import { findTemplate } from "./templates.ts";

interface ListOptions {
  /** Applies if the query names no state. */
  readonly showsPaused: boolean;
  /** Reads all pages, for clients that ask for no further page. */
  readonly isWhole?: boolean;
}

/** Reads `k=v&k=v`, whose parts are encoded once more. */
function labelsIn(metadata: string | undefined): string[] {
  const decoded = (text: string): string => {
    try {
      return decodeURIComponent(text);
    } catch {
      return text;
    }
  };
  const pairs = [...new URLSearchParams(metadata ?? "")];
  return pairs.map(([key, value]) => `${decoded(key)}=${decoded(value)}`);
}

const STATUS_BY_STATE = { running: "RUNNING", paused: "PAUSED" } as const;

/** @throws AppError invalid_request */
function readFilter(
  { services }: E2bDeps,
  c: AppContext,
  showsPaused: boolean,
): SandboxFilter | undefined {
  const states = c.req.queries("state")?.flatMap((text) => text.split(",")) ?? [];
  const known = states.filter(
    (state): state is keyof typeof STATUS_BY_STATE => state in STATUS_BY_STATE,
  );
  if (known.length < states.length) throw notOffered("state", "must be running or paused");
  const both = showsPaused ? (["running", "paused"] as const) : (["running"] as const);
  const order = c.req.query("order") ?? "desc";
  if (order !== "asc" && order !== "desc") throw notOffered("order", "must be asc or desc");
  const after = readTime(c, "startedAfter");
  const named = c.req.query("template");
  let template: string | undefined;
  try {
    if (named) template = findTemplate(services, named).template_id;
  } catch (error) {
    if (isAppError(error, "template_not_found")) return undefined;
    throw error;
  }
  return {
    cluster: true,
    statuses: (known.length === 0 ? both : known).map((state) => STATUS_BY_STATE[state]),
    labels: labelsIn(c.req.query("metadata")),
    oldest_first: order === "asc",
    ...(template === undefined ? {} : { template }),
    // E2B's `startedAfter` is inclusive.
    ...(after === undefined ? {} : { started_after: new Date(after - 1).toISOString() }),
    ...readPage(c),
  };
}

/** Returns the sandboxes that the caller may work in. @throws AppError invalid_request */
export async function listSandboxes(
  deps: E2bDeps,
  c: AppContext,
  { showsPaused, isWhole = false }: ListOptions,
): Promise<{ items: SandboxInfo[]; next?: string | undefined }> {
  const filter = readFilter(deps, c, showsPaused);
  if (filter === undefined) return { items: [] };
  const caller = c.get("caller");
  const items: SandboxInfo[] = [];
  let next = filter.next_token;
  // A page may have none of the caller's own sandboxes.
  do {
    const from = next === undefined ? {} : { next_token: next };
    const page = await deps.services.sandboxes.list({ ...filter, ...from });
    items.push(...page.items.filter((sandbox) => mayWorkIn(caller, sandbox)));
    next = page.next_token;
  } while ((isWhole || items.length === 0) && next !== undefined);
  return { items, next };
}

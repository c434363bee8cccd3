/** Selects and orders sandboxes for lists. */
import { AppError } from "../base/errors.ts";
import { labelFilter } from "../base/labels.ts";
import { LIMITS } from "../base/limits.ts";
import type { SandboxInfo } from "./sandbox.ts";

export interface SandboxFilter {
  /** Also those that were deleted within the last day. */
  readonly all?: boolean;
  /** Those of all nodes. */
  readonly cluster?: boolean;
  readonly statuses?: readonly string[];
  /** Each is `KEY` or `KEY=VALUE`, and all must fit. */
  readonly labels?: readonly string[];
  /** Id of the template or snapshot that they run on. */
  readonly template?: string;
  readonly name?: string;
  /** Only those that this project owns. */
  readonly project?: string;
  /** RFC 3339. */
  readonly started_after?: string;
  readonly oldest_first?: boolean;
  /** Without a limit the list has no pages. */
  readonly limit?: number;
  readonly next_token?: string;
}

export interface SandboxPage {
  readonly items: readonly SandboxInfo[];
  readonly next_token?: string;
  /** Nodes that did not respond. They may have more sandboxes. */
  readonly unanswered?: readonly { readonly node_id: string; readonly reason: string }[];
}

/** A place in the order of lists. It stays valid when its sandbox is deleted. */
export interface ListPosition {
  readonly at: number;
  readonly id: string;
}

export const toPosition = ({
  created_at,
  sandbox_id,
}: Pick<SandboxInfo, "created_at" | "sandbox_id">): ListPosition => ({
  at: Date.parse(created_at),
  id: sandbox_id,
});

export const comparePositions = (a: ListPosition, b: ListPosition): number =>
  a.at === b.at ? (a.id < b.id ? -1 : a.id > b.id ? 1 : 0) : a.at - b.at;

/** @throws AppError invalid_request */
function readToken(token: string): ListPosition {
  const [, at, id] = /^(\d{1,16})\.(.+)$/s.exec(token) ?? [];
  if (at !== undefined && id !== undefined) return { at: Number(at), id };
  const detail = "must come from an earlier page of the list";
  throw new AppError("invalid_request", "invalid next_token", {
    meta: { errors: [{ pointer: "/next_token", detail }] },
  });
}

/**
 * Gives the sandboxes that fit the filter, newest first, or one page of them.
 * @throws AppError invalid_request
 */
export function selectSandboxes(
  sandboxes: Iterable<SandboxInfo>,
  filter: SandboxFilter,
): SandboxPage {
  const { statuses, labels = [], template, name, project, started_after: after } = filter;
  const hasLabels = labels.map(labelFilter);
  const since = after === undefined ? -Infinity : Date.parse(after);
  const direction = filter.oldest_first === true ? 1 : -1;
  const last = filter.next_token === undefined ? undefined : readToken(filter.next_token);
  const found = [...sandboxes]
    .filter(
      (one) =>
        (statuses === undefined || statuses.includes(one.status)) &&
        (template === undefined || [one.template_id, one.snapshot_id].includes(template)) &&
        (name === undefined || one.name === name) &&
        (project === undefined || one.project === project) &&
        hasLabels.every((has) => has(one.labels)) &&
        (after === undefined || Date.parse(one.created_at) > since) &&
        (last === undefined || direction * comparePositions(toPosition(one), last) > 0),
    )
    .sort((a, b) => direction * comparePositions(toPosition(a), toPosition(b)));
  if (filter.limit === undefined && last === undefined) return { items: found };
  const items = found.slice(0, Math.min(filter.limit ?? LIMITS.pageDefault, LIMITS.pageMax));
  const end = items.length < found.length ? items.at(-1) : undefined;
  if (end === undefined) return { items };
  const { at, id } = toPosition(end);
  return { items, next_token: `${at}.${id}` };
}

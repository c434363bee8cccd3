/** Selects and orders sandboxes for lists. */
import { ownerFilter } from "../access/owner-labels.ts";
import { AppError } from "../base/errors.ts";
import { labelFilter } from "../base/labels.ts";
import { LIMITS } from "../base/limits.ts";
import type { CountRequest } from "../records/responses.ts";
import type { SandboxSummary } from "./inventory.ts";
import type { SandboxInfo } from "./sandbox.ts";

export interface SandboxFilter extends CountRequest {
  /** Also those that were deleted within the last day. */
  readonly all?: boolean;
  /** Those of all nodes. */
  readonly cluster?: boolean;
  readonly statuses?: readonly string[];
  /** Each is `KEY` or `KEY=VALUE`, and all must fit. */
  readonly labels?: readonly string[];
  /** `CLIENT` or `CLIENT:ID`. */
  readonly owner?: string;
  /** Id of the template or snapshot that they run on. */
  readonly template?: string;
  readonly name?: string;
  /** Only these. */
  readonly ids?: readonly string[];
  /** Only those of this node, whichever node is asked. */
  readonly node?: string;
  /** Only those that this project owns. */
  readonly project?: string;
  /** RFC 3339. */
  readonly started_after?: string;
  readonly oldest_first?: boolean;
  /** Without a limit the list has no pages. */
  readonly limit?: number;
  readonly next_token?: string;
  /** Between nodes: the last position of the list, in the form of `next_token`. */
  readonly until?: string;
}

/** The inventory lacks deleted sandboxes and long labels, so it can apply only these fields. */
export type SummaryFilter = Pick<
  SandboxFilter,
  "ids" | "name" | "statuses" | "template" | "node" | "project"
>;

export interface SandboxPage {
  readonly items: readonly SandboxInfo[];
  readonly next_token?: string;
  /** With `count_up_to` and `cluster`: the number on later pages, if the inventory can tell. */
  readonly following?: number;
  /** Nodes that did not respond. Their sandboxes are listed as other nodes last heard of them. */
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

export const formatPosition = ({ at, id }: ListPosition): string => `${at}.${id}`;

/** @throws AppError invalid_request */
export function parsePosition(token: string): ListPosition {
  const [, at, id] = /^(\d{1,16})\.(.+)$/s.exec(token) ?? [];
  if (at !== undefined && id !== undefined) return { at: Number(at), id };
  const detail = "must come from an earlier page of the list";
  throw new AppError("invalid_request", "invalid next_token", {
    meta: { errors: [{ pointer: "/next_token", detail }] },
  });
}

const toDirection = ({ oldest_first }: SandboxFilter): number => (oldest_first === true ? 1 : -1);

/** Infinity for a list without pages. */
export const pageSize = ({ limit, next_token }: SandboxFilter): number =>
  limit === undefined && next_token === undefined
    ? Infinity
    : Math.min(limit ?? LIMITS.pageDefault, LIMITS.pageMax);

/**
 * Makes a test for the sandboxes that belong on the filter's page or on a later one.
 * @throws AppError invalid_request
 */
export function sandboxMatcher(
  filter: SandboxFilter,
): (sandbox: SandboxSummary & Pick<SandboxInfo, "variant_of">) => boolean {
  const { statuses, labels = [], template, name, project, started_after: after } = filter;
  const hasLabels = labels.map(labelFilter);
  const ids = filter.ids && new Set(filter.ids);
  const hasOwner = ownerFilter(filter.owner);
  const since = after === undefined ? -Infinity : Date.parse(after);
  const direction = toDirection(filter);
  const last = filter.next_token === undefined ? undefined : parsePosition(filter.next_token);
  const until = filter.until === undefined ? undefined : parsePosition(filter.until);
  return (sandbox) => {
    const fits =
      (ids === undefined || ids.has(sandbox.sandbox_id)) &&
      (statuses === undefined || statuses.includes(sandbox.status)) &&
      (template === undefined ||
        [sandbox.template_id, sandbox.snapshot_id, sandbox.variant_of].includes(template)) &&
      (name === undefined || sandbox.name === name) &&
      (project === undefined || sandbox.project === project) &&
      hasOwner(sandbox) &&
      hasLabels.every((has) => has(sandbox.labels));
    if (!fits) return false;
    const position = toPosition(sandbox);
    return (
      (after === undefined || position.at > since) &&
      (last === undefined || direction * comparePositions(position, last) > 0) &&
      (until === undefined || direction * comparePositions(position, until) <= 0)
    );
  };
}

/**
 * Gives the sandboxes that fit the filter, newest first, or one page of them.
 * @throws AppError invalid_request
 */
export function selectSandboxes(
  sandboxes: Iterable<SandboxInfo>,
  filter: SandboxFilter,
): SandboxPage {
  const direction = toDirection(filter);
  const found = [...sandboxes]
    .filter(sandboxMatcher(filter))
    .sort((a, b) => direction * comparePositions(toPosition(a), toPosition(b)));
  return firstOfPage({ items: found }, pageSize(filter));
}

/** Shortens a page to at most `count` sandboxes. */
export function firstOfPage(page: SandboxPage, count: number): SandboxPage {
  const end = page.items.length > count ? page.items[count - 1] : undefined;
  if (end === undefined) return page;
  return { items: page.items.slice(0, count), next_token: formatPosition(toPosition(end)) };
}

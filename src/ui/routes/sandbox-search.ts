/** Reads a page of the cluster's sandboxes, with the search and in the order that a visitor chose. */
import {
  LIMITS,
  type ListOrder,
  type SandboxInfo,
  type SandboxPage,
  type SandboxSummary,
  type Services,
  firstOfPage,
  hasText,
  takeOrderedPage,
} from "../../domain/index.ts";
import { createNames, findTemplate } from "../models/lookups.ts";
import type { Names } from "../models/names.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import { shownStatus } from "../models/sandbox-failures.ts";
import type { SandboxQuery } from "../models/sandboxes.ts";
import { type SortRequest, byStatus, byText, byTime, readSorting } from "../models/sorting.ts";

/** Pages of the cluster's list that one request searches. */
const MAX_PAGES = 10;

export function readSandboxSorting(
  services: Services,
  names: Names,
  path: string,
): SortRequest<SandboxSummary> {
  // A summary does not say that its node is down.
  const down = new Set(services.nodes.list().flatMap((node) => (node.healthy ? [] : node.node_id)));
  return readSorting<SandboxSummary>(
    path,
    {
      Status: byStatus(({ status, end, main, node_id }) =>
        shownStatus({ status, end, main, unreachable: down.has(node_id) }),
      ),
      Sandbox: byText((sandbox) => sandbox.name ?? sandbox.sandbox_id),
      Template: byText((sandbox) => names.template(sandbox.template_id)),
      Node: byText((sandbox) => sandbox.node_id),
      Started: byTime((sandbox) => sandbox.created_at),
    },
    "-started",
  );
}

/** Makes the test for a part of a sandbox's name, id, labels, template or image. */
function createTextMatcher(services: Services, text: string): (box: SandboxInfo) => boolean {
  if (text === "") return () => true;
  const has = (...fields: (string | undefined)[]) => hasText(text, ...fields);
  const templates = new Map<string, boolean>();
  return ({ name, sandbox_id, labels, template_id, variant_of: id = template_id }) => {
    if (!templates.has(id)) {
      const template = findTemplate(services, id);
      templates.set(
        id,
        has(
          template?.display_name,
          template?.image_info.replace(/@.*/, ""),
          ...(template?.image_names ?? []),
        ),
      );
    }
    return (
      templates.get(id) === true ||
      has(name, sandbox_id, ...Object.entries(labels).map((pair) => pair.join("=")))
    );
  };
}

type Search = Pick<SandboxQuery, "text" | "template" | "filter">;

/** Returns a filter by template that the nodes cannot apply. Several templates may show one image. */
const findShownTemplate = ({ template, filter }: Search): string | undefined =>
  template !== "" && filter.template === undefined ? template : undefined;

const isSearch = (query: Search): boolean =>
  query.text !== "" || findShownTemplate(query) !== undefined;

/** Reads matches from the nodes, newest first, until it has more than `wanted`. */
async function readMatches(
  services: Services,
  query: Search,
  wanted: number,
): Promise<SandboxPage> {
  const { text, filter } = query;
  const [hasWanted, names] = [createTextMatcher(services, text), createNames(services)];
  const shown = findShownTemplate(query);
  const matches = (box: SandboxInfo) =>
    hasWanted(box) &&
    (shown === undefined ||
      [box.template_id, box.snapshot_id ?? ""].some(
        (id) => id === shown || names.template(id) === shown,
      ));
  const items: SandboxInfo[] = [];
  for (let pages = 1, { next_token } = filter; ; pages++) {
    const page = await services.sandboxes.list({
      ...filter,
      limit: LIMITS.pageMax,
      count_up_to: undefined,
      next_token,
    });
    items.push(...page.items.filter(matches));
    ({ next_token } = page);
    if (items.length > wanted || next_token === undefined || pages === MAX_PAGES)
      return { ...page, items };
  }
}

async function searchNewest(services: Services, query: SandboxQuery): Promise<SandboxPage> {
  const found = await readMatches(services, query, PAGE_ROWS);
  const { items, next_token } = found;
  if (items.length <= PAGE_ROWS) return found;
  const following = next_token === undefined ? items.length - PAGE_ROWS : undefined;
  return { ...found, ...firstOfPage({ items }, PAGE_ROWS), following };
}

export interface SandboxResults extends SandboxPage {
  /** The search has ended early, so that older sandboxes are missing from the sorted list. */
  readonly lacksOlder?: boolean;
}

/** Only the nodes know deleted sandboxes and long labels, which a search includes. */
const needsNodes = (query: Search): boolean =>
  isSearch(query) || query.filter.all === true || query.filter.labels !== undefined;

async function listSorted(
  services: Services,
  { filter: { next_token, ...filter }, ...words }: SandboxQuery,
  order: ListOrder<SandboxSummary>,
): Promise<SandboxResults> {
  const getKey = (sandbox: SandboxSummary) => `${sandbox.created_at} ${sandbox.sandbox_id}`;
  const request = { order, size: PAGE_ROWS, next_token, getKey };
  if (needsNodes({ ...words, filter })) {
    const found = await readMatches(services, { ...words, filter }, Infinity);
    const { unanswered, next_token: rest } = found;
    const page = takeOrderedPage<SandboxInfo>(found.items, request);
    return { ...page, unanswered, lacksOlder: rest !== undefined };
  }
  // The inventory gives the order, so that the nodes send only the page's sandboxes.
  const page = takeOrderedPage(services.sandboxes.listSummaries(filter), request);
  const ids = page.items.map(({ sandbox_id }) => sandbox_id);
  const { items, unanswered } = await services.sandboxes.list({ ...filter, ids, limit: undefined });
  const byId = new Map(items.map((box) => [box.sandbox_id, box]));
  return { ...page, items: ids.flatMap((id) => byId.get(id) ?? []), unanswered };
}

/** @throws AppError invalid_request, node_not_found */
export function searchSandboxes(
  services: Services,
  query: SandboxQuery,
  order: ListOrder<SandboxSummary> | undefined,
): Promise<SandboxResults> {
  if (order !== undefined) return listSorted(services, query, order);
  return isSearch(query) ? searchNewest(services, query) : services.sandboxes.list(query.filter);
}

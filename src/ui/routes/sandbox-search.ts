/** Finds sandboxes by a part of their name, id, labels, template or image. */
import {
  LIMITS,
  type SandboxInfo,
  type SandboxPage,
  type Services,
  firstOfPage,
  hasText,
} from "../../domain/index.ts";
import { findTemplate } from "../live/regions.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import type { SandboxQuery } from "../models/sandboxes.ts";

/** Pages of the cluster's list that one request searches. The next request continues there. */
const MAX_PAGES = 10;

export async function searchSandboxes(
  services: Services,
  { text, filter }: SandboxQuery,
): Promise<SandboxPage> {
  if (text === "") return services.sandboxes.list(filter);
  const has = (...fields: (string | undefined)[]) => hasText(text, ...fields);
  const templates = new Map<string, boolean>();
  const matches = ({
    name,
    sandbox_id,
    labels,
    template_id,
    variant_of: id = template_id,
  }: SandboxInfo) => {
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
    if (items.length > PAGE_ROWS) {
      const following = next_token === undefined ? items.length - PAGE_ROWS : undefined;
      return { ...page, ...firstOfPage({ items }, PAGE_ROWS), following };
    }
    if (next_token === undefined || pages === MAX_PAGES) return { ...page, items };
  }
}

/** Lists that the API returns in pages. */
import type { Client } from "./client.ts";
import type { CallOptions, ItemOf, ListRoute, RequestArguments } from "./route-types.ts";

/** Fetches all pages of a list. */
export async function listAll<R extends ListRoute>(
  client: Client,
  route: R,
  ...[request]: RequestArguments<R>
): Promise<ItemOf<R>[]> {
  const { query }: CallOptions & { query?: object } = request ?? {};
  const items: ItemOf<R>[] = [];
  let next_token: string | undefined;
  do {
    const next = [{ ...request, query: { ...query, next_token } }] as never;
    const page: { items: ItemOf<R>[]; next_token?: string } = await client.call(route, ...next);
    items.push(...page.items);
    next_token = page.next_token;
  } while (next_token !== undefined);
  return items;
}

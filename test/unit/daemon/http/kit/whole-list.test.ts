import { expect, it } from "vitest";
import {
  readPageInChunks,
  readPages,
  wholeList,
} from "../../../../../src/daemon/http/kit/whole-list.ts";

it.each([
  { pages: [[]] },
  { pages: [["a"]] },
  { pages: [["a", "]"], ["ü"], []] },
  { pages: [[], [], ["a"], ["b"]] },
])("sends the pages $pages as one list", async ({ pages }) => {
  const read = readPages<string>(({ next_token = "0" }) => {
    const at = Number(next_token);
    return {
      items: pages[at] ?? [],
      ...(at + 1 < pages.length ? { next_token: String(at + 1) } : {}),
    };
  });
  const response = wholeList(
    read,
    (name) => [name],
    (list) => ({ id: "[]", data: { list } }),
  );
  expect(response.headers.get("content-type")).toContain("application/json");
  expect(await response.json()).toEqual({
    id: "[]",
    data: { list: pages.flat().map((name) => [name]) },
  });
});

it.each([
  { asked: {}, first: 0, count: 100, next_token: "100" },
  { asked: { limit: 250 }, first: 0, count: 250, next_token: "250" },
  { asked: { limit: 200, next_token: "7" }, first: 7, count: 200, next_token: "207" },
  { asked: { limit: 1_000, next_token: "7" }, first: 7, count: 443, next_token: undefined },
])("reads the page $asked of 450 items in short ones", async ({ asked, ...expected }) => {
  const all = Array.from({ length: 450 }, (_, at) => at);
  const page = await readPageInChunks(({ limit = 100, next_token = "0" }) => {
    expect(limit).toBeLessThanOrEqual(100);
    const end = Number(next_token) + limit;
    const items = all.slice(Number(next_token), end);
    return { items, ...(end < all.length ? { next_token: String(end) } : {}) };
  }, asked);
  expect(page.items).toEqual(all.slice(expected.first, expected.first + expected.count));
  expect(page.next_token).toBe(expected.next_token);
});

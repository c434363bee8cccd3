import { expect, test } from "vitest";
import { type ListOrder, sortByOrder, takeOrderedPage } from "../../../../src/domain/index.ts";
import { Dice } from "../../../support/dice.ts";
import { SEED } from "../../../support/seed.ts";

interface Item {
  readonly key: string;
  readonly value: string | number | undefined;
}

const toOrder = (descending: boolean): ListOrder<Item> => ({
  name: descending ? "-value" : "value",
  descending,
  getValue: ({ value }) => value,
});
const takePage = (items: readonly Item[], descending: boolean, next_token?: string) =>
  takeOrderedPage(items, {
    order: toOrder(descending),
    size: 7,
    next_token,
    getKey: ({ key }) => key,
  });
const toItems = (values: readonly Item["value"][]): Item[] =>
  values.map((value, at) => ({ value, key: String(9_999 - at) }));

test.each([
  [false, ["api", "web-2", "Web-10", undefined]],
  [true, ["Web-10", "web-2", "api", undefined]],
])("texts are ordered as people read them, and missing values last: %s", (descending, values) => {
  const items = toItems(["Web-10", undefined, "api", "web-2"]);
  expect(sortByOrder(items, toOrder(descending)).map(({ value }) => value)).toEqual(values);
});

test.each([false, true])("the pages are the sorted list, also with equal values: %s", (down) => {
  const dice = new Dice(SEED);
  const items = toItems(Array.from({ length: 200 }, () => dice.below(30) || undefined));
  const read: Item[] = [];
  let token: string | undefined;
  do {
    const page = takePage(dice.shuffled(items), down, token);
    read.push(...page.items);
    expect(page.following ?? 0).toBe(items.length - read.length);
    token = page.next_token;
  } while (token !== undefined);
  expect(read).toEqual(sortByOrder(items, toOrder(down)));
});

test("the next page continues in its place after the earlier page's items are gone", () => {
  const items = toItems(Array.from({ length: 10 }, (_, at) => at));
  const { next_token } = takePage(items, false);
  expect(takePage(items.slice(7), false, next_token)).toEqual({ items: items.slice(7) });
});

test.each(['["-value",1,"a"]', '["value",{},"a"]', "null", "17.sb-1"])(
  "the token %s of another order or list is refused",
  (token) => {
    expect(() => takePage([], false, token)).toThrow("must come from an earlier page");
  },
);

import { expect, test } from "vitest";
import { compileFilters } from "../../../../../src/client/docker-api/protocol/filters.ts";

const has = (item: string, value: string) => item.includes(value);
const select = (filters: string) =>
  ["a", "b", "ab"].filter(compileFilters({ text: () => filters }, { name: has, label: has }));

test.each([
  ["", ["a", "b", "ab"]],
  ['{"name":[]}', ["a", "b", "ab"]],
  ['{"name":["a","c"]}', ["a", "ab"]],
  ['{"name":{"b":true}}', ["b", "ab"]],
  ['{"label":["a","b"]}', ["ab"]],
  ['{"name":["a"],"label":["b"]}', ["ab"]],
])("the filters '%s' select %j", (filters, expected) => {
  expect(select(filters)).toEqual(expected);
});

test.each(['{"size":["1"]}', '{"constructor":["a"]}', '{"name":"a"}', "[]", "{"])(
  "the filters %s are refused, instead of selecting everything",
  (filters) => {
    expect(() => select(filters)).toThrow();
  },
);

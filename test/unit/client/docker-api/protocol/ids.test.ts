import { expect, test } from "vitest";
import {
  findByShortId,
  fromDockerId,
  toDockerId,
} from "../../../../../src/client/docker-api/protocol/ids.ts";

const FIRST = "sb-aaaaaa0123456789abcdef01";
const SECOND = "sb-aaaaaa0129999999abcdef01";

test("docker's id begins with the random digits, and leads back to the sandbox", () => {
  expect(toDockerId(FIRST)).toMatch(/^0123456789abcdef01aaaaaa[0-9a-f]{40}$/);
  expect(fromDockerId("sb", toDockerId(FIRST))).toBe(FIRST);
});

test("names, short ids and ids of another kind stay as they are", () => {
  for (const text of [
    "web",
    toDockerId(FIRST).slice(0, 24),
    toDockerId(FIRST.replace("sb", "tpl")),
  ])
    expect(fromDockerId("sb", text)).toBe(text);
});

test("a short id must fit exactly one item", async () => {
  const find = (text: string) => findByShortId(text, async () => [FIRST, SECOND], String);
  expect(await find("0129")).toBe(SECOND);
  for (const text of ["", "f", "web"]) expect(await find(text)).toBeUndefined();
  await expect(find("012")).rejects.toMatchObject({ status: 400 });
});

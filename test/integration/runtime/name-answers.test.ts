/** The answers of the guest's name server to unusual queries, with both sanitizers. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { SANITIZERS } from "../../../scripts/lib/native.mjs";

const TYPE = { a: 1, ptr: 12, aaaa: 28 };
const TABLE = [
  `0 10.1.0.2 shop ${"x".repeat(64)} db\n`,
  ...Array.from({ length: 250 }, (_, index) => `1 10.2.0.${index} other web db\n`),
].join("");
let program: string;

beforeAll(() => {
  const dir = mkdtempSync(join(tmpdir(), "tc-names-"));
  const source = join(import.meta.dirname, "../../fixtures/name-answers.c");
  program = join(dir, "answers");
  execFileSync("gcc", [...SANITIZERS, "-o", program, source]);
  return () => rmSync(dir, { recursive: true });
});

const toQuery = (name: string, type = TYPE.a): number[] => [
  ...[0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0],
  ...name.split(".").flatMap((label) => [label.length, ...Buffer.from(label)]),
  ...[0, 0, type, 0, 1],
];

function ask(...queries: number[][]) {
  const input = Buffer.from(queries.flatMap((one) => [one.length >> 8, one.length & 255, ...one]));
  return execFileSync(program, [TABLE], { input, encoding: "utf8" })
    .trim()
    .split("\n")
    .map((line) => Buffer.from(line, "hex"))
    .map((bytes) => ({
      error: bytes[3]! & 15,
      isTruncated: (bytes[2]! & 2) !== 0,
      count: bytes.readUInt16BE(6),
      text: bytes.toString("latin1"),
    }));
}

test("an answer has the first rank with the name, and is truncated to fit", () => {
  expect(
    ask(toQuery("db"), toQuery("db.other"), toQuery("db", TYPE.aaaa), toQuery("web.shop")),
  ).toMatchObject([
    { count: 1, isTruncated: false },
    { count: 30, isTruncated: true },
    { count: 0, error: 0 },
    { count: 0, error: 2 },
  ]);
});

test("a reverse lookup skips a name that is too long for DNS", () => {
  expect(ask(toQuery("2.0.1.10.in-addr.arpa", TYPE.ptr))[0]?.text).toContain("\x02db\x04shop\0");
});

test("a query that is cut, too long or changed gets a response", () => {
  const query = toQuery("db.shop");
  const cut = query.map((_, length) => query.slice(0, length)).slice(12);
  for (const { error } of ask(...cut, toQuery(`${"a.".repeat(128)}a`))) expect(error).toBe(1);
  const changed = query.flatMap((_, at) =>
    [0, 46, 63, 192, 255].map((byte) => query.with(at, byte)),
  );
  expect(ask(...changed)).toHaveLength(changed.length);
});

import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { createLoader } from "../../src/cli/code-cache/loader.ts";
import { buildExecutable } from "../support/build.ts";
import { scaled } from "../support/time-scale.ts";

let folder: string;
let cache: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "tc-code-cache-"));
  cache = join(folder, `a.js.${process.version}-${process.arch}.cache`);
  writeFileSync(join(folder, "a.js"), 'exports.n = 1; exports.all = require("./b.js").all;');
  writeFileSync(join(folder, "b.js"), 'exports.all = [require("./a.js").n, require("node:os")];');
});
afterEach(() => rmSync(folder, { recursive: true }));

function runAs(use: string): void {
  const loader = createLoader(folder, (id) => `other ${id}`);
  expect(loader.load("a.js")).toEqual({ n: 1, all: [1, "other node:os"] });
  loader.saveCaches(use);
}
const readUses = () => readFileSync(cache, "latin1").split("\n")[0];

test(
  "the executable accepts its cache, and writes it again only for a new use",
  async () => {
    await cp(join(await buildExecutable(), "../../.."), folder, {
      recursive: true,
      filter: (path) => !/\.cache$|assets$/.test(path),
    });
    const run = (...args: string[]) =>
      spawnSync(process.execPath, [join(folder, "dist/daemon/main.js"), ...args]).status;
    const lines = [
      ["ps", "--help"],
      ["--token", "secret", "tag", "--help"],
      ["ps", "-h"],
      ["secret"],
    ];
    expect(lines.map((args) => run(...args))).toEqual([0, 0, 0, 2]);
    expect(run("daemon", "--help")).toBe(0);
    const chunks = join(folder, "dist/chunks");
    cache = join(
      chunks,
      readdirSync(chunks).find((name) => /^main-.*\.cache$/.test(name))!,
    );
    expect(readUses()).toBe("ps:ok tag:ok :failed");
  },
  scaled(60_000),
);

test.each(["", "first\nnot the data of V8"])("a cache with the content %j is replaced", (text) => {
  writeFileSync(cache, text);
  runAs("second");
  expect(readUses()).toBe("second");
});

test("a cache that cannot be written leaves no file, and is no error", () => {
  mkdirSync(cache);
  runAs("first");
  expect(readdirSync(folder)).toHaveLength(3);
});

test("a file that throws does so at each load", () => {
  writeFileSync(join(folder, "a.js"), 'throw new Error("broken");');
  const loader = createLoader(folder, () => undefined);
  expect(() => loader.load("a.js")).toThrow("broken");
  expect(() => loader.load("a.js")).toThrow("broken");
});

/** Every command waits for what the executable imports at its start. */
import { readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { expect, test } from "vitest";

const source = join(import.meta.dirname, "../../../src");
const STATIC_IMPORT = /^(?:import|export) (?!type )[^;]*? from "([^"]+)";/gm;

function listImports(entry: string) {
  const files = new Set([join(source, entry)]);
  const packages = new Set<string>();
  for (const file of files) {
    for (const [, name = ""] of readFileSync(file, "utf8").matchAll(STATIC_IMPORT)) {
      if (name.startsWith(".")) files.add(join(dirname(file), name));
      else if (!name.startsWith("node:")) packages.add(name);
    }
  }
  return { files, packages };
}

test("a list loads no schemas", () => {
  expect(listImports("cli/lists/views.ts").packages).not.toContain("zod");
});

test("the executable starts without schemas, the service and the work of large commands", () => {
  const { files, packages } = listImports("cli/main.ts");
  expect([...packages].sort()).toEqual([
    "commander",
    "eventsource-parser",
    "fastest-levenshtein",
    "shlex",
  ]);
  const lazy =
    /^(daemon\/(control|http|start)|client\/(dockerfile|docker-api|mcp))\/|\/(run-command|views)\.ts$/;
  expect(
    [...files].map((file) => relative(source, file)).filter((path) => lazy.test(path)),
  ).toEqual([]);
});

/** Each test file that CI leaves out of its ordinary parts must be in a group of its rotation. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";

const root = join(import.meta.dirname, "../..");
const read = (path: string) => readFileSync(join(root, path), "utf8");

const { scripts } = JSON.parse(read("package.json")) as { scripts: Record<string, string> };
const groups = /^ROTATION=\((.+)\)$/m.exec(read(".ci/run"))![1]!.replace(/:\w+/g, "").split(" ");
const inGroups = new RegExp(/^IN_GROUPS='(.+)'$/m.exec(read(".ci/run"))![1]!);
const files = readdirSync(join(root, "test"), { recursive: true, encoding: "utf8" });

it("leaves out exactly the long test files that its groups run", () => {
  const filters = groups.flatMap(
    (group) => scripts[`test:${group}`]!.split("vitest run ")[1]?.split(" ") ?? [],
  );
  const tests = files.filter((file) => file.endsWith(".test.ts"));
  expect(tests.filter((file) => inGroups.test(file))).toEqual(
    tests.filter((file) => filters.some((filter) => file.includes(filter))),
  );
});

it("has a group for each folder of tests with a configuration of its own", () => {
  const folders = files.flatMap((file) => /^(\w+)\/vitest\.config\.ts$/.exec(file)?.[1] ?? []);
  expect(folders).toContain("upgrade");
  expect(groups).toEqual(expect.arrayContaining(folders));
});

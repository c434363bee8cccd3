/** The maps of the code lead to files that exist. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { root, withoutCode } from "./pages.ts";

const BASES = [root, join(root, "src"), join(root, "src/daemon")];

/** A path has a slash. A route begins with a slash or a method, and so does not match. */
const readPaths = (page: string) =>
  [...withoutCode(page).matchAll(/`([\w.-]+\/[\w./-]*)`/g)].map(([, path = ""]) => path);

test.each(["ARCHITECTURE.md", "docs/internals/daemon.md"])("each path in %s exists", (page) => {
  const paths = readPaths(page);
  expect(paths).not.toEqual([]);
  expect(paths.filter((path) => !BASES.some((base) => existsSync(join(base, path))))).toEqual([]);
});

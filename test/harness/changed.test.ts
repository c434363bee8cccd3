/** What `test:changed` chooses with the real manifest. suites.test.ts has its rules. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createSelector } from "../../scripts/suites/changed.mjs";
import { readManifest } from "../../scripts/suites/manifest.mjs";

const select = createSelector(readManifest());

test.each("bin container deploy examples monitoring native scripts src systemd".split(" "))(
  "every file in %s chooses a slow test",
  (folder) => {
    const options = { recursive: true, encoding: "utf8" } as const;
    const paths = readdirSync(join(import.meta.dirname, "../..", folder), options)
      .filter((name) => !name.endsWith(".md"))
      .map((name) => join(folder, name));
    expect(paths).not.toEqual([]);
    expect(paths.filter((path) => select(path).length === 0)).toEqual([]);
  },
);

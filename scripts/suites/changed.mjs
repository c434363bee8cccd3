// Finds the slow tests that the changes since a commit concern.
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { isCheap, root, toPath } from "./manifest.mjs";

/** Tests, prose and the settings of checks. Every other file is a source, also in a new folder. */
const NOT_SOURCE = /^(test\/|docs\/|\.|LICENSE$|eslint\.config\.|knip\.json$)|\.md$/;

function listFromGit(...args) {
  const { status, stdout, stderr, error } = spawnSync("git", args, { cwd: root, encoding: "utf8" });
  if (status !== 0) {
    throw new Error(`git cannot list the changes: ${error?.message ?? stderr.split("\n")[0]}`);
  }
  return stdout.split("\0").filter((path) => path !== "");
}

/** Includes what is not committed, and both names of a moved file. */
const listChanges = (commit) => [
  ...listFromGit("diff", "-z", "--name-only", "--no-renames", "--relative", commit, "--"),
  ...listFromGit("ls-files", "-z", "--others", "--exclude-standard"),
];

/** Lists the file and the test code that it imports. Through src, all tests import nearly all. */
function listTestCode(start) {
  const paths = new Set([start]);
  for (const path of paths) {
    const file = join(root, path);
    const text = existsSync(file) ? readFileSync(file, "utf8") : "";
    for (const [, name] of text.matchAll(/ from "(\.[^"]+\.(?:ts|mjs))"/g)) {
      const imported = join(dirname(path), name);
      if (!imported.startsWith("src/")) paths.add(imported);
    }
  }
  return paths;
}

/**
 * Returns a function from a changed file to the slow tests that the change concerns.
 * @param {readonly import("./manifest.mjs").Entry[]} entries
 */
export function createSelector(entries) {
  const slow = entries
    .filter(({ slice }) => slice !== undefined)
    .map((entry) => ({
      entry,
      prefixes: entry.sources.map((source) => join(source, "/")),
      testCode: listTestCode(toPath(entry)),
    }));
  return (path) => {
    const listing = slow.filter(
      ({ prefixes, testCode }) =>
        testCode.has(path) || prefixes.some((prefix) => `${path}/`.startsWith(prefix)),
    );
    // A source that no test lists is usually shared code, on which any test may depend.
    if (listing.length === 0 && !NOT_SOURCE.test(path)) return entries.filter(isCheap);
    return listing.map(({ entry }) => entry);
  };
}

export function selectChanged(entries, commit) {
  const chosen = new Set(listChanges(commit).flatMap(createSelector(entries)));
  return entries.filter((entry) => chosen.has(entry));
}

// Finds the slow tests that the changes since a commit concern.
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { root, toPath } from "./manifest.mjs";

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

/** @param {readonly import("./manifest.mjs").Entry[]} entries */
export function selectChanged(entries, commit) {
  const changes = listChanges(commit);
  return entries.filter((entry) => {
    if (entry.slice === undefined) return false;
    const testCode = listTestCode(toPath(entry));
    const isSource = (path) =>
      entry.sources.some((source) => `${path}/`.startsWith(join(source, "/")));
    return changes.some((path) => testCode.has(path) || isSource(path));
  });
}

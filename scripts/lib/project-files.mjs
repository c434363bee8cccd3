// Lists the project's own files, in a clone and in a source archive.
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

function askGit(root) {
  // An archive may have been unpacked inside another repository.
  if (!existsSync(join(root, ".git"))) return undefined;
  const options = /** @type {const} */ ({ cwd: root, encoding: "utf8", maxBuffer: 2 ** 30 });
  const { status, stdout } = spawnSync("git", ["ls-files", "-coz", "--exclude-standard"], options);
  if (status !== 0) return undefined;
  return stdout.split("\0").filter((path) => path !== "" && existsSync(join(root, path)));
}

/** Understands the patterns that this project's .gitignore uses: names, with `*` in them. */
function walk(root) {
  const patterns = [".git", ...readFileSync(join(root, ".gitignore"), "utf8").split("\n")]
    .map((line) => line.replace(/\/$/, ""))
    .map((name) => name.split("*").map(RegExp.escape).join("[^/]*"));
  const ignored = new RegExp(`(^|/)(${patterns.join("|")})$`);
  const list = (folder) =>
    readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
      const path = join(folder, entry.name);
      if (ignored.test(path)) return [];
      return entry.isDirectory() ? list(path) : [path];
    });
  return list("");
}

/**
 * Returns the tracked and new files that are not ignored, relative to `root`.
 * @returns {string[]}
 */
export const listProjectFiles = (root) => (askGit(root) ?? walk(root)).sort();

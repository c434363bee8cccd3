// Images of Debian's unmodified packages. Each is made once, which needs root and debootstrap.
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempDisposableSync, renameSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { openRoot } from "./debian-root.mjs";
import { assembleOciLayout } from "./oci-layout.mjs";

const LEFT_OUT = ["var/cache/apt", "var/lib/apt/lists", "usr/share/doc", "usr/share/locale"];

/**
 * Returns the image's reference. Its command is `sleep`; `setup` is a shell command for its root.
 */
export async function assembleDebianImage(name, packages, setup = "true", suite = "bookworm") {
  const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "templatecenter");
  const key = createHash("sha256")
    .update([suite, ...packages].join())
    .digest("hex");
  const dir = join(cache, `${name}-${key.slice(0, 12)}`);
  if (existsSync(dir)) return `oci:${dir}`;
  // Two test files may make the same image at once, so each works in a folder of its own.
  mkdirSync(cache, { recursive: true });
  using work = mkdtempDisposableSync(`${dir}.new-`);
  const [tree, layout] = [join(work.path, "root"), join(work.path, "image")];
  const root = openRoot(tree, suite);
  root.install(packages);
  root.run(setup);
  const excludes = LEFT_OUT.map((path) => `--exclude=./${path}/*`);
  const args = ["-c", "--numeric-owner", "--xattrs", ...excludes, "-C", tree, "."];
  const tar = execFileSync("tar", args, { maxBuffer: 2 ** 31 });
  const config = { Cmd: ["sleep", "infinity"] };
  await assembleOciLayout(layout, { layers: [{ tar, compression: "none" }], config });
  try {
    renameSync(layout, dir);
  } catch (error) {
    if (error.code !== "ENOTEMPTY") throw error;
  }
  return `oci:${dir}`;
}

// Other releases of Node.js, from the npm registry.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

const { engines } = JSON.parse(
  readFileSync(join(import.meta.dirname, "../../package.json"), "utf8"),
);
const [major, minor = 0, patch = 0] = /[\d.]+/.exec(engines.node)[0].split(".");

/** The first release that `engines` allows: 26.0.0 for ">=26". */
export const OLDEST_NODE = `${major}.${minor}.${patch}`;

/** Installs a release below `dir`, and returns the path of its program. */
export function downloadNode(dir, version, env = process.env) {
  const [prefix, name] = [join(dir, `node-${version}`), `node-linux-${process.arch}`];
  const flags = ["--prefix", prefix, "--no-save", "--no-audit", "--no-fund", "--loglevel=error"];
  execFileSync("npm", ["install", ...flags, `${name}@${version}`], { env });
  return join(prefix, "node_modules", name, "bin/node");
}

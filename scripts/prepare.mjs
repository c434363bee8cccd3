// Builds dist/ when npm installs or packs this folder, also if npm has not installed its packages.
// That is so in a fresh clone, and with `npm install --global git+…`.
import { existsSync, mkdirSync, realpathSync, unlinkSync } from "node:fs";
import { join } from "node:path";
import { installMissingPackages } from "./setup/npm-packages.mjs";

const root = realpathSync(join(import.meta.dirname, ".."));

/**
 * To prepare a git dependency, npm runs `npm install` in a temporary clone. That inner run inherits
 * `--global`: it installs no packages, and replaces the installation's folder by a link to the
 * clone. The outer run would unpack the package through this link, and then delete it with the
 * clone. So the link becomes a folder again.
 *
 * The inner run also deletes what the outer one has already unpacked in the folder. Because
 * package.json has `bundleDependencies`, the outer run unpacks this package before its
 * dependencies.
 */
function removeLinkToTemporaryClone() {
  const { _PACOTE_NO_PREPARE_: gitDependencies, npm_config_global_prefix: prefix } = process.env;
  if (gitDependencies === undefined || prefix === undefined) return;
  const installed = join(prefix, "lib/node_modules/templatecenter");
  if (installed === root || !existsSync(installed) || realpathSync(installed) !== root) return;
  unlinkSync(installed);
  mkdirSync(installed);
}

removeLinkToTemporaryClone();
installMissingPackages();
await import("./build.mjs");

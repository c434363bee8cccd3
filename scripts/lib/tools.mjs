// Says where the setup keeps what it downloads, and finds programs there and on the host.
import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { userInfo } from "node:os";
import { delimiter, isAbsolute, join } from "node:path";

// bin/templatecenter looks for the guest by the same rule.
const { XDG_CACHE_HOME = "", HOME, TEMPLATECENTER_GUEST_DIR } = process.env;
export const cacheDir = join(
  isAbsolute(XDG_CACHE_HOME) ? XDG_CACHE_HOME : join(HOME || userInfo().homedir, ".cache"),
  "templatecenter",
);
export const guestDir = TEMPLATECENTER_GUEST_DIR || join(cacheDir, "guest");

/** Has a link or script for each program that the setup has unpacked instead of installing it. */
export const toolsDir = join(cacheDir, "bin");

/** Debian leaves the sbin folders out of an ordinary user's PATH, and e2fsprogs is there. */
function listFolders() {
  const own = (process.env.PATH ?? "").split(delimiter).filter((folder) => folder !== "");
  return [...new Set([toolsDir, ...own, "/usr/sbin", "/sbin"])];
}

/** Lets this process and its children find the programs of the setup by their names. */
export function addToolsToPath() {
  process.env.PATH = listFolders().join(delimiter);
}

/**
 * Returns the paths of the programs that have one of the names, with the preferred path first.
 * @returns {string[]}
 */
export const findPrograms = (...names) =>
  names
    .flatMap((name) => listFolders().map((folder) => join(folder, name)))
    .filter((path) => existsSync(path));

/** The headless shell needs half the processor time of the whole browser. */
export const findChromium = () =>
  findPrograms("chromium-headless-shell", "chromium", "google-chrome", "chromium-browser")[0];

/** Names a folder after the versions in it, so that a change of a version installs it anew. */
const toVersionedDir = (name, versions) =>
  join(cacheDir, `${name}-${createHash("sha256").update(versions).digest("hex").slice(0, 12)}`);

/** Returns the installed copy of test/clients. `test:sdk-latest` names a folder of its own. */
export const findNpmClients = (root) =>
  process.env.TEST_CLIENTS_DIR ??
  toVersionedDir("npm-clients", readFileSync(join(root, "test/clients/package-lock.json")));

const describeConda = (name, packages) => ({
  packages,
  dir: toVersionedDir(name, packages.join()),
});

export const CURRENT_DOCKER = describeConda("docker-clients", [
  "docker-cli=29.5.2",
  "docker-compose=5.5.1",
  "docker-py=7.1.0",
]);
export const ACTIONLINT = describeConda("actionlint", ["actionlint=1.7.12", "shellcheck=0.11.0"]);
export const BUILDX = describeConda("docker-buildx", ["docker-buildx=0.34.1"]);
export const CURRENT_RUNC = describeConda("runc", ["runc=1.4.1"]);
export const CONTAINER_NODE = describeConda("container-node", ["nodejs=26.10.0"]);
export const SEAWEEDFS = describeConda("seaweedfs", ["seaweedfs=4.18"]);
export const TRAEFIK = describeConda("traefik", ["traefik=3.7.1"]);
export const HELM = describeConda("helm", ["kubernetes-helm=4.2.0"]);
export const KUBERNETES = describeConda("kubernetes", [
  "kubernetes-server=1.34.3",
  "kubernetes-node=1.34.3",
  "kubernetes-client=1.34.3",
  "kubernetes-helm=4.2.0",
  "coredns=1.8.4",
]);

/** The Python modules of httpx and of docker's SDK. */
export const pythonClientsDir = join(cacheDir, "python-clients");

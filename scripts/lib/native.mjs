// Compiles the programs in C, which are shipped as such so that hosts need no compiler.
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const runtime = join(
  dirname(dirname(dirname(fileURLToPath(import.meta.url)))),
  "src/daemon/runtime",
);
/** Version of gcc that made the compiled agent in the repository, with musl 1.2.3 of Debian 12. */
export const AGENT_COMPILER = "12.2.0";
/** The compiled agent in the repository. */
export const AGENT = join(runtime, "assets/agent-x86-64");

/** The compiled network filter in the repository. */
export const NETFILTER = join(runtime, "assets/netfilter-x86-64");

/** The compiled library that QEMU gets preloaded. */
export const LISTEN_SHIM = join(runtime, "assets/listen-shim-x86-64.so");

/** Compiles the sources in the runtime's folder `guest/agent` to the file `to`. */
export const compileAgent = (to) => compile("native/guest/agent", to);
/** Compiles the sources in the folder `native/host/netfilter`. */
export const compileNetfilter = (to) => compile("native/host/netfilter", to);
/** Compiles the sources in the folder `native/host/listen-shim`, to a library that names no C library. */
export const compileListenShim = (to) =>
  compile("native/host/listen-shim", to, ["-shared", "-fPIC", "-nostdlib"]);

/** The compiled program through which QEMU is started, and the library that it preloads. */
export const LAUNCHER = join(runtime, "assets/launcher-x86-64");
export const OPEN_SHIM = join(runtime, "assets/open-shim-x86-64.so");
export const compileLauncher = (to) => compile("native/host/launcher", to);
export const compileOpenShim = (to) =>
  compile("native/host/open-shim", to, ["-shared", "-fPIC", "-nostdlib"]);

/** The compiled program that grows a volume's file system in a guest. */
export const GROW_VOLUME = join(runtime, "assets/grow-volume-x86-64");
export const compileGrowVolume = (to) => compile("native/guest/grow-volume", to);

function compile(name, to, kind = ["-static"]) {
  const folder = join(runtime, "../../..", name);
  const sources = readdirSync(folder).filter((name) => name.endsWith(".c"));
  const options = [...kind, "-Os", "-s", "-Wall", "-Wextra", "-Werror", "-Wno-sign-compare"];
  // Without the build id, which depends on the output's path.
  const args = [...options, "-Wl,--build-id=none", "-o", to, ...sources.sort()];
  execFileSync("musl-gcc", args, { cwd: folder, stdio: ["ignore", 2, 2] });
}

/** Returns the version of this host's compiler. Other versions give other bytes. */
export const compilerVersion = () => execFileSync("gcc", ["-dumpfullversion"]).toString().trim();

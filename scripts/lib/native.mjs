// Compiles the C code of native/. The binaries are in the repository, so hosts need no compiler.
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, readdirSync } from "node:fs";
import { dirname, join, relative } from "node:path";

const root = join(import.meta.dirname, "../..");
export const SOURCES = join(root, "native");
/** Records from which sources, and with which toolchain, the shipped binaries were compiled. */
export const MANIFEST = join(SOURCES, "binaries.json");

const FLAGS = [
  ...["-Os", "-s", "-Wall", "-Wextra", "-Werror", "-Wno-sign-compare"],
  ...["-fstack-protector-strong", "-frecord-gcc-switches", "-Wl,-z,noexecstack"],
  // The build id depends on the output's path.
  "-Wl,--build-id=none",
];
/** musl-gcc ignores `-static-pie`, so the start files and the linker's options are spelled out. */
const STATIC_PIE = [
  ...["-fPIE", "-nostartfiles", "-Wl,-static,-pie,--no-dynamic-linker,-z,text"],
  ...["-l:rcrt1.o", "-l:crti.o", "-l:crtn.o"],
];
/** A preloaded library names no C library, so it fits that of every host. */
const PRELOADED = ["-shared", "-fPIC", "-nostdlib"];
/** Without -no-pie, older sanitizers fail by chance where addresses are very random. */
export const SANITIZERS = [
  "-g",
  "-no-pie",
  "-fsanitize=address,undefined",
  "-fno-sanitize-recover=all",
];

const binary = (folder, file, kind) => ({
  folder,
  path: join(root, "src/daemon/runtime/assets", file),
  flags: [...FLAGS, ...kind],
});

export const BINARIES = {
  agent: binary("guest/agent", "agent-x86-64", STATIC_PIE),
  "grow-volume": binary("guest/grow-volume", "grow-volume-x86-64", STATIC_PIE),
  "run-command": binary("guest/run-command", "run-command-x86-64", STATIC_PIE),
  launcher: binary("host/launcher", "launcher-x86-64", STATIC_PIE),
  netfilter: binary("host/netfilter", "netfilter-x86-64", STATIC_PIE),
  "listen-shim": binary("host/listen-shim", "listen-shim-x86-64.so", PRELOADED),
  "open-shim": binary("host/open-shim", "open-shim-x86-64.so", PRELOADED),
};
export const AGENT = BINARIES.agent.path;
export const NETFILTER = BINARIES.netfilter.path;

const listUnits = (dir) =>
  readdirSync(dir)
    .filter((name) => name.endsWith(".c"))
    .sort();

function runCompiler(compiler, folder, args) {
  const cwd = join(SOURCES, folder);
  execFileSync(compiler, [...args, ...listUnits(cwd)], { cwd, stdio: ["ignore", 2, 2] });
}

export const compile = ({ folder, flags }, to) =>
  runCompiler("musl-gcc", folder, [...flags, "-o", to]);

/** Links the host's C library, because the sanitizers do not work with a static musl. */
export const compileSanitized = ({ folder }, to) =>
  runCompiler("gcc", folder, [...SANITIZERS, "-o", to]);

const sha256 = (bytes) => createHash("sha256").update(bytes).digest("hex");

/** Hashes a binary, and its flags and sources with the headers that they include. */
export function computeDigests({ folder, path, flags }, sources = SOURCES) {
  const dir = join(sources, folder);
  const files = new Set(listUnits(dir).map((name) => join(dir, name)));
  const inputs = [flags];
  for (const file of files) {
    const text = readFileSync(file, "utf8").replaceAll("\r\n", "\n");
    inputs.push([relative(sources, file), text]);
    for (const [, header] of text.matchAll(/^\s*#\s*include\s*"(.+?)"/gm)) {
      files.add(join(dirname(file), header));
    }
  }
  return { sources: sha256(JSON.stringify(inputs)), binary: sha256(readFileSync(path)) };
}

/** Names this host's compiler, linker and C library. Other versions give other bytes. */
export function describeToolchain() {
  const versionOf = (program, pattern) => {
    const env = { ...process.env, LC_ALL: "C" };
    const { stdout, stderr } = spawnSync(program, ["--version"], { env });
    return pattern.exec(`${stdout ?? ""}${stderr ?? ""}`)?.[1] ?? "unknown";
  };
  return {
    gcc: versionOf("musl-gcc", /\) (\S+)/),
    ld: versionOf("ld", /(.+)/),
    musl: versionOf("/lib/ld-musl-x86_64.so.1", /Version (\S+)/),
  };
}

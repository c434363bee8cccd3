// Compiles the C code of native/. The binaries are in the repository, so hosts need no compiler.
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { unpackPackages } from "./unpacked-packages.mjs";
import { ociArchitecture } from "./oci-layout.mjs";

/**
 * @typedef {object} Binary
 * @property {string} folder of its sources, relative to `SOURCES`
 * @property {string} architecture
 * @property {string} path of the compiled file
 * @property {readonly string[]} flags
 *
 * @typedef {(typeof FOLDERS)[number] extends `${string}/${infer Name}` ? Name : never} Program
 */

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
/** Every guest has the agent in its memory, so it has neither unwind tables nor unused code. */
const SMALL = ["-fno-asynchronous-unwind-tables", "-fno-unwind-tables", "-Wl,--gc-sections"];
/** A shared library names no C library, so it fits that of every host. */
const LIBRARY = ["-shared", "-fPIC", "-nostdlib"];
/** Without -no-pie, older sanitizers fail by chance where addresses are very random. */
export const SANITIZERS = [
  "-g",
  "-no-pie",
  "-fsanitize=address,undefined",
  "-fno-sanitize-recover=all",
];

const TARGETS = {
  amd64: { cpu: "x86_64", suffix: "x86-64", flags: [] },
  // The sources assume the signed `char` of x86-64.
  arm64: { cpu: "aarch64", suffix: "arm64", flags: ["-fsigned-char"] },
};
const FOLDERS = /** @type {const} */ ([
  "guest/agent",
  "guest/copy-files",
  "guest/grow-volume",
  "guest/mount-volumes",
  "guest/run-command",
  "host/launcher",
  "host/netfilter",
  "host/open-shim",
  "host/file-calls",
  "host/spawner",
  "host/allocator",
]);
const LIBRARIES = ["host/open-shim", "host/file-calls", "host/allocator"];

/** @returns {Binary} */
function describeBinary(folder, architecture) {
  const { suffix, flags } = TARGETS[architecture];
  const isLibrary = LIBRARIES.includes(folder);
  const file = `${basename(folder)}-${suffix}${isLibrary ? ".so" : ""}`;
  const path = join(root, "src/runtime/assets", file);
  return {
    folder,
    architecture,
    path,
    flags: [
      ...FLAGS,
      ...flags,
      ...(isLibrary ? LIBRARY : STATIC_PIE),
      ...(folder === "guest/agent" ? SMALL : []),
      // The host's memcpy is faster than the instruction that -Os puts in its place.
      ...(folder === "host/open-shim" ? ["-fno-builtin-memcpy"] : []),
    ],
  };
}

/** By the names of their files. */
export const SHIPPED = Object.fromEntries(
  Object.keys(TARGETS)
    .flatMap((architecture) => FOLDERS.map((folder) => describeBinary(folder, architecture)))
    .map((binary) => [basename(binary.path), binary]),
);
/** Those that run on this host, by the names of their programs. */
export const BINARIES = /** @type {Record<Program, Binary>} */ (
  Object.fromEntries(
    FOLDERS.map((folder) => [basename(folder), describeBinary(folder, ociArchitecture())]),
  )
);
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

/**
 * Does what musl-gcc does, with the unpacked musl of the target and its cross compiler.
 * @param {Binary} binary
 */
export function compile({ folder, flags, architecture }, to) {
  const { cpu } = TARGETS[architecture];
  const musl = unpackPackages(["musl-dev"], { architecture });
  const installed = readFileSync(join(musl, `usr/lib/${cpu}-linux-musl/musl-gcc.specs`), "utf8");
  const specs = join(musl, "unpacked.specs");
  writeFileSync(specs, installed.replaceAll("/usr/", `${musl}/usr/`));
  runCompiler(`${cpu}-linux-gnu-gcc`, folder, [...flags, "-specs", specs, "-o", to]);
}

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
  return Object.fromEntries(
    Object.entries(TARGETS).map(([architecture, { cpu }]) => [
      architecture,
      {
        gcc: versionOf(`${cpu}-linux-gnu-gcc`, /\) (\S+)/),
        ld: versionOf(`${cpu}-linux-gnu-ld`, /(.+)/),
        musl: sha256(
          readFileSync(
            join(
              unpackPackages(["musl-dev"], { architecture }),
              `usr/lib/${cpu}-linux-musl/libc.a`,
            ),
          ),
        ),
      },
    ]),
  );
}

// Puts the servers and clients of tests into the cache, without installing them on the host.
import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, join } from "node:path";
import {
  cacheDir,
  findNpmClients,
  findPrograms,
  pythonClientsDir,
  toolsDir,
} from "../lib/tools.mjs";
import { unpackPackages } from "../lib/unpacked-packages.mjs";
import { INSTALL_FLAGS } from "./npm-packages.mjs";

const root = join(import.meta.dirname, "../..");
/** @type {import("node:child_process").StdioOptions} */
const stdio = ["ignore", 2, 2];
const quote = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** Another run of the tests may use `path` meanwhile, so it is replaced in one step. */
function replace(path, create) {
  create(`${path}.${process.pid}`);
  renameSync(`${path}.${process.pid}`, path);
}

/** Puts a program on the tests' PATH. @param libraries a folder that the program needs */
export function addTool(path, libraries) {
  mkdirSync(toolsDir, { recursive: true });
  replace(join(toolsDir, basename(path)), (file) => {
    if (libraries === undefined) return symlinkSync(path, file);
    const script = `#!/bin/sh\nLD_LIBRARY_PATH=${quote(libraries)} exec ${quote(path)} "$@"\n`;
    writeFileSync(file, script, { mode: 0o755 });
  });
}

/** Takes a program out of the distribution's packages, unless the host has the program. */
export function unpackProgram(program, packages, libraries) {
  if (findPrograms(program).some((path) => !path.startsWith(toolsDir))) return;
  const dir = unpackPackages(packages);
  addTool(join(dir, "usr/bin", program), libraries && join(dir, libraries));
}

export function unpackPythonClients(packages) {
  const modules = join(
    unpackPackages(packages, { suite: "trixie" }),
    "usr/lib/python3/dist-packages",
  );
  replace(pythonClientsDir, (link) => symlinkSync(modules, link));
}

export function installNpmClients(say) {
  const dir = findNpmClients(root);
  if (existsSync(dir)) return;
  say(`npm ci: installing the packages of test/clients in ${dir}`);
  mkdirSync(cacheDir, { recursive: true });
  const cwd = mkdtempSync(`${dir}-`);
  try {
    cpSync(join(root, "test/clients"), cwd, { recursive: true });
    execFileSync("npm", ["ci", ...INSTALL_FLAGS], { cwd, stdio });
    if (!existsSync(dir)) renameSync(cwd, dir);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

export function installFromConda({ packages, dir }, say) {
  const mark = join(dir, "complete");
  if (existsSync(mark)) return;
  if (findPrograms("micromamba").length === 0) {
    throw new Error(`put micromamba on the PATH, to get ${packages.join(" ")} from conda-forge`);
  }
  say(`installing ${packages.join(" ")} from conda-forge in ${dir}`);
  rmSync(dir, { recursive: true, force: true });
  const flags = ["--yes", "--quiet", "--override-channels", "--channel", "conda-forge"];
  execFileSync("micromamba", ["create", ...flags, "--prefix", dir, ...packages], { stdio });
  writeFileSync(mark, "");
}

/** Finds the QEMU and the libslirp that a new VM would run. */
import { readFile, readlink, stat } from "node:fs/promises";
import { execa } from "execa";
import { z } from "zod";
import {
  describeArchitecture,
  type InstalledProgram,
  type InstalledQemu,
} from "../../../domain/index.ts";
import { findPackageVersion } from "../../../system/package-version.ts";
import { SEARCH_PATH } from "../process/launcher.ts";
import { parseProgramFiles } from "../process/program-files.ts";

const EMPTY_MACHINE = ["-M", "none", "-nodefaults", "-no-user-config", "-display", "none"];

const greetingSchema = z.object({
  QMP: z.object({
    version: z.object({ qemu: z.object({ major: z.int(), minor: z.int(), micro: z.int() }) }),
  }),
});

export const isLibslirp = (path: string): boolean => /\/libslirp\.so[^/]*$/.test(path);

/** dpkg reads the lists of all packages for each query. */
const packages = new Map<string, string>();

async function describeFile(path: string, version: string | undefined): Promise<InstalledProgram> {
  const { ino, ctimeMs } = await stat(path);
  // dpkg records a package's new version after it has replaced the files.
  const database = await stat("/var/lib/dpkg/status").catch(() => undefined);
  const key = [path, ino, ctimeMs, database?.mtimeMs].join();
  const found = packages.get(key) ?? (await findPackageVersion(path));
  if (found !== undefined) packages.set(key, found);
  return { path, version, package: found };
}

/** Many versions of libslirp share one file name, so this reads the text of `slirp_version_string`. */
async function describeLibslirp(path: string): Promise<InstalledProgram> {
  const texts = (await readFile(path, "latin1")).split("\0");
  return describeFile(
    path,
    texts.find((text) => /^[4-9]\.\d+\.\d+(?:(?:\.\d+)?-[\w-]+)?$/.test(text)),
  );
}

/**
 * Starts QEMU without a machine, because only the loader knows which library it takes.
 * @throws Error when QEMU cannot be run
 */
export async function findInstalledQemu(architecture: string): Promise<InstalledQemu> {
  const program = `qemu-system-${describeArchitecture(architecture).uname}`;
  const child = execa(program, [...EMPTY_MACHINE, "-qmp", "stdio"], {
    env: { PATH: SEARCH_PATH },
    extendEnv: false,
    reject: false,
    timeout: 10_000,
    killSignal: "SIGKILL",
  });
  const readProcess = async () => {
    const greeting = await child.iterable().next();
    if (greeting.done === true) throw new Error(`${program} cannot be run`);
    return {
      ...greetingSchema.parse(JSON.parse(greeting.value)).QMP.version.qemu,
      path: await readlink(`/proc/${String(child.pid)}/exe`),
      files: parseProgramFiles(await readFile(`/proc/${String(child.pid)}/maps`, "utf8")),
    };
  };
  const { major, minor, micro, path, files } = await readProcess().finally(() => child.kill());
  const library = files.find((file) => isLibslirp(file.path));
  const [qemu, libslirp] = await Promise.all([
    describeFile(path, `${major}.${minor}.${micro}`),
    library && describeLibslirp(library.path),
  ]);
  return { qemu, libslirp };
}

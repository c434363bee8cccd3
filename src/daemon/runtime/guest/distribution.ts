/** Downloads packages of the host's distribution and unpacks them, without installing them. */
import { mkdir, readdir } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";

/** Enough to download 35 MB over a slow line, or to unpack it on a slow disk. */
const COMMAND_TIMEOUT_MS = 10 * 60_000;

/** Packages whose dependency is the newest small kernel: of Debian, and of Ubuntu. */
const KERNEL_PACKAGES = ["linux-image-cloud-amd64", "linux-image-virtual"];
/** Parts of a kernel: some releases put image and modules into packages of their own. */
const KERNEL_PART = /\blinux-(?:image|binary|modules)(?:-unsigned)?-\d[\w.+~-]*/g;

export interface Packages {
  /** Empty folder for the files. */
  readonly scratch: string;
  readonly signal: AbortSignal | undefined;
}

/** Returns the trimmed standard output. */
async function run(program: string, args: string[], cwd: string, signal: AbortSignal | undefined) {
  const { stdout } = await execa(program, args, {
    cwd,
    timeout: COMMAND_TIMEOUT_MS,
    env: { LC_ALL: "C" },
    ...(signal === undefined ? {} : { cancelSignal: signal }),
  });
  return stdout.trim();
}

/** Reads the dependencies of the version that apt would install. Blank for an unknown package. */
async function readDepends(name: string, { scratch, signal }: Packages): Promise<string> {
  const args = ["--no-all-versions", "show", name];
  const output = await run("apt-cache", args, scratch, signal).catch((error: unknown) => {
    if (signal?.aborted === true || (error as NodeJS.ErrnoException).code === "ENOENT") throw error;
    return "";
  });
  return /^Depends:(.*)/m.exec(output)?.[1] ?? "";
}

/**
 * Lists the packages that make up the distribution's small kernel.
 * @returns an empty list when apt knows none
 * @throws Error when there is no apt
 */
export async function kernelPackages(packages: Packages): Promise<string[]> {
  for (const name of KERNEL_PACKAGES) {
    const wanted = (await readDepends(name, packages)).match(KERNEL_PART) ?? [];
    const found = new Set(wanted);
    for (const part of found) {
      for (const more of (await readDepends(part, packages)).match(KERNEL_PART) ?? []) {
        found.add(more);
      }
    }
    if (found.size > 0) return [...found];
  }
  return [];
}

/** Downloads the packages and unpacks all of them into one folder, which it returns. */
export async function unpackPackages(
  names: readonly string[],
  packages: Packages,
): Promise<string> {
  const { scratch, signal } = packages;
  const folder = join(scratch, names[0] ?? "packages");
  await mkdir(folder);
  // As root, apt would switch to a user that cannot write here, and warn.
  const args = ["-o", "APT::Sandbox::User=root", "download", ...names];
  await run("apt-get", args, folder, signal);
  const files = (await readdir(folder)).filter((file) => file.endsWith(".deb"));
  if (files.length < names.length) throw new Error(`apt-get did not download ${names.join(", ")}`);
  for (const file of files) await run("dpkg-deb", ["-x", file, "files"], folder, signal);
  return join(folder, "files");
}

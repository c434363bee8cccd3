/** Downloads packages of the host's distribution and unpacks them, without installing them. */
import { mkdir, mkdtemp, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import type { AptSettings } from "./apt-access.ts";

/** Enough to download 35 MB over a slow line, or to unpack it on a slow disk. */
const COMMAND_TIMEOUT_MS = 10 * 60_000;

/** Packages whose dependency is the newest small kernel: of Debian, and of Ubuntu. */
const listKernelPackages = (architecture: string) => [
  `linux-image-cloud-${architecture}`,
  "linux-image-virtual",
];
/** Parts of a kernel: some releases put image and modules into packages of their own. */
const KERNEL_PART = /\blinux-(?:image|binary|modules)(?:-unsigned)?-\d[\w.+~-]*/g;

export interface Packages {
  /** Empty folder for the files. */
  readonly scratch: string;
  readonly signal: AbortSignal | undefined;
  readonly architecture: string;
  /** Options for each call of apt. */
  readonly aptOptions: readonly string[];
  readonly variables?: AptSettings["variables"] | undefined;
}

/** Runs work that needs apt's package lists. */
export type WithPackages = <T>(work: (packages: Packages) => Promise<T>) => Promise<T>;

/**
 * Tries the host's package lists first. They may be empty, name packages that the mirror has
 * dropped, or lack the architecture. Then private lists are downloaded, which needs no root.
 */
export function openPackages(
  scratch: string,
  architecture: string,
  signal: AbortSignal | undefined,
  settings?: AptSettings,
): WithPackages {
  // As root, apt would switch to a user that cannot write here, and warn.
  const aptOptions = ["-oAPT::Sandbox::User=root", ...(settings?.options ?? [])];
  const host = { scratch, signal, architecture, aptOptions, variables: settings?.variables };
  let downloaded: Packages | undefined;
  return async (work) => {
    if (downloaded === undefined && architecture === HOST_ARCHITECTURE) {
      try {
        return await work(host);
      } catch {
        signal?.throwIfAborted();
      }
    }
    return work((downloaded ??= await downloadLists(host)));
  };
}

/** These hooks would update the host's own caches and time stamps. */
const NO_HOOKS = ["Pre-Invoke", "Post-Invoke", "Post-Invoke-Success"]
  .map((name) => `#clear APT::Update::${name};\n`)
  .join("");

/** @throws Error when there is no apt */
async function downloadLists(host: Packages): Promise<Packages> {
  const { scratch, architecture, signal } = host;
  const [lists, config] = [await mkdtemp(join(scratch, "lists-")), join(scratch, "apt.conf")];
  await mkdir(join(lists, "partial"));
  await writeFile(config, NO_HOOKS);
  const aptOptions = [
    ...host.aptOptions,
    ...["-c", config, "-oAcquire::Languages=none"],
    ...[`-oAPT::Architecture=${architecture}`, `-oAPT::Architectures=${architecture}`],
    ...[
      `-oDir::State::Lists=${lists}`,
      "-oDir::State::status=/dev/null",
      `-oDir::Cache=${scratch}`,
    ],
  ];
  // Some sources may lack the architecture. A package that is missing then is reported later.
  await run("apt-get", [...aptOptions, "update"], scratch, host).catch((error: unknown) => {
    signal?.throwIfAborted();
    if ((error as NodeJS.ErrnoException).code === "ENOENT") throw new Error("this host has no apt");
  });
  return { ...host, aptOptions };
}

/** Returns the trimmed standard output. */
async function run(program: string, args: string[], cwd: string, { signal, variables }: Packages) {
  const { stdout } = await execa(program, args, {
    cwd,
    timeout: COMMAND_TIMEOUT_MS,
    env: { ...variables, LC_ALL: "C" },
    ...(signal === undefined ? {} : { cancelSignal: signal }),
  });
  return stdout.trim();
}

/** Reads the dependencies of the version that apt would install. Blank for an unknown package. */
async function readDepends(name: string, packages: Packages): Promise<string> {
  const { scratch, signal, aptOptions } = packages;
  const args = [...aptOptions, "--no-all-versions", "show", name];
  const output = await run("apt-cache", args, scratch, packages).catch((error: unknown) => {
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
  for (const name of listKernelPackages(packages.architecture)) {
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
  const folder = await mkdtemp(join(packages.scratch, "packages-"));
  const args = [...packages.aptOptions, "download", ...names];
  await run("apt-get", args, folder, packages);
  const files = (await readdir(folder)).filter((file) => file.endsWith(".deb"));
  if (files.length < names.length) throw new Error(`apt-get did not download ${names.join(", ")}`);
  for (const file of files) await run("dpkg-deb", ["-x", file, "files"], folder, packages);
  return join(folder, "files");
}

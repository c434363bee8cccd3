/**
 * Installs the guest's kernel and initial root, once per host, from a kernel, a static busybox and
 * our init script. Packages of the distribution are only unpacked in a temporary folder, so this
 * needs no root. The versions recorded here are the ones that the compatibility check compares.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { mkdir, mkdtemp, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { release } from "node:os";
import { dirname, join, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import {
  AppError,
  type ComponentVersions,
  type Log,
  describeArchitecture,
  errorText,
  shellWord,
} from "../../domain/index.ts";
import { makeFolders, syncFolder } from "../../system/durable.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import { FILE_TYPE, makeCpio } from "./cpio.ts";
import { agentProgram, agentVersion } from "./guest-agent.ts";
import { type AptAccess, prepareApt } from "./apt-access.ts";
import { type WithPackages, kernelPackages, openPackages, unpackPackages } from "./distribution.ts";
import { INIT_SCRIPT, MODULE_ORDER_FILE } from "./guest-init.ts";
import { MODULES_RECIPE, packOptionalModules } from "./guest-modules.ts";
import {
  findKernel,
  listReleases,
  readKernel,
  type Kernel,
  type KernelFiles,
} from "./guest-kernel.ts";
import { adviseOnBusybox, readOsRelease } from "../../system/package-advice.ts";
import { estimateMinMemoryMib } from "./kernel-memory.ts";
import { upgradeAssetsRecord } from "../old-guests/index.ts";

/** The guest files of a foreign architecture lie beside those of the host's. */
const toGuestDir = (guestDir: string, architecture: string): string =>
  architecture === HOST_ARCHITECTURE ? guestDir : `${guestDir}-${architecture}`;

const KERNEL = "vmlinuz";
const INITRAMFS = "initramfs.cpio";
const RECORD = "guest.json";

const fileSchema = z.object({ sha256: z.string(), size_bytes: z.number() });
const recordSchema = z.object({
  format: z.literal(1),
  guest_image_version: z.string(),
  agent_version: z.string(),
  kernel_version: z.string(),
  architecture: z.string(),
  min_memory_mib: z.number(),
  /** The guest can boot with any range of addresses. */
  takes_subnet: z.boolean(),
  /**
   * Hash of our init script, agent and module list. If it differs, the assets must be installed
   * again.
   */
  recipe: z.string(),
  files: z.object({ [KERNEL]: fileSchema, [INITRAMFS]: fileSchema }),
});

export type GuestRecord = z.infer<typeof recordSchema>;

export interface GuestAssets {
  /** Paths of the kernel and the initial root. */
  readonly kernel: string;
  readonly initramfs: string;
  readonly versions: Pick<
    ComponentVersions,
    "guest_image_version" | "agent_version" | "kernel_version"
  >;
  readonly record: GuestRecord;
  /** The command that installs them again. */
  readonly installCommand: string;
}

export interface InstallOptions {
  /** The folder for the host's architecture; see `toGuestDir`. */
  readonly dir: string;
  /** Default: the host's. */
  readonly architecture?: string | undefined;
  /** The operator's own static busybox. */
  readonly busybox?: string | undefined;
  readonly log: Log;
  /** Installs the assets again even if they are intact. */
  readonly refresh?: boolean;
  /** The operator's own kernel. */
  readonly kernel?: KernelFiles;
  /** Called only if the assets must be built. */
  readonly readAccess?: () => Promise<AptAccess | undefined>;
  readonly signal?: AbortSignal;
}

const sha256 = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex");

const recipe = (architecture: string): string =>
  sha256(Buffer.concat([Buffer.from(INIT_SCRIPT + MODULES_RECIPE), agentProgram(architecture)]));

async function hashFile(path: string): Promise<string> {
  const hash = createHash("sha256");
  await pipeline(createReadStream(path), hash);
  return hash.digest("hex");
}

/** Returns the command that installs the assets. */
function toInstallCommand(guestDir: string, architecture: string): string {
  const platform = architecture === HOST_ARCHITECTURE ? "" : ` --platform ${architecture}`;
  return `templatecenter guest install --dir ${shellWord(guestDir)}${platform}`;
}

/**
 * Returns the installed assets after checking their sizes.
 * @throws AppError guest_assets_missing with the command that installs them
 */
export async function readGuestAssets(
  guestDir: string,
  architecture = HOST_ARCHITECTURE,
): Promise<GuestAssets> {
  const dir = toGuestDir(guestDir, architecture);
  const installCommand = toInstallCommand(guestDir, architecture);
  try {
    const text = await readFile(join(dir, RECORD), "utf8");
    const record = recordSchema.parse(upgradeAssetsRecord(JSON.parse(text)));
    if (record.architecture !== architecture)
      throw new Error(`they are for ${record.architecture}`);
    for (const name of [KERNEL, INITRAMFS] as const) {
      const { size } = await stat(join(dir, name));
      if (size !== record.files[name].size_bytes) throw new Error(`${name} has the wrong size`);
    }
    const { guest_image_version, agent_version, kernel_version } = record;
    return {
      kernel: join(dir, KERNEL),
      initramfs: join(dir, INITRAMFS),
      versions: { guest_image_version, agent_version, kernel_version },
      record,
      installCommand,
    };
  } catch (cause) {
    const what = `no guest kernel and initramfs in ${dir}; run: ${installCommand}`;
    throw new AppError("guest_assets_missing", what, { meta: { guest_dir: dir }, cause });
  }
}

/**
 * True when every file matches its recorded SHA-256 and was made by this version of the init
 * script.
 */
async function isWhole(guestDir: string, architecture: string): Promise<boolean> {
  const dir = toGuestDir(guestDir, architecture);
  try {
    const { record } = await readGuestAssets(guestDir, architecture);
    if (record.recipe !== recipe(architecture)) return false;
    for (const name of [KERNEL, INITRAMFS] as const) {
      if ((await hashFile(join(dir, name))) !== record.files[name].sha256) return false;
    }
    return true;
  } catch {
    return false;
  }
}

/**
 * Installs the assets in `dir` unless they are there and intact. When two installs run at once, the
 * later rename wins; both results are complete.
 * @throws AppError guest_assets_missing when a package cannot be downloaded, driver_unavailable on
 *   other architectures
 */
export async function installGuestAssets(
  options: InstallOptions,
): Promise<GuestAssets & { readonly installed: boolean }> {
  const { log, signal, architecture = HOST_ARCHITECTURE } = options;
  describeArchitecture(architecture);
  const dir = toGuestDir(options.dir, architecture);
  const isWanted = options.refresh === true || (options.kernel ?? options.busybox) !== undefined;
  if (!isWanted && (await isWhole(options.dir, architecture))) {
    return { ...(await readGuestAssets(options.dir, architecture)), installed: false };
  }
  const scratch = await scratchBeside(dir);
  try {
    const access = await options.readAccess?.();
    const settings = access && (await prepareApt(resolve(scratch), access));
    const withPackages = openPackages(resolve(scratch), architecture, signal, settings);
    const busybox = await staticBusybox(withPackages, options);
    const unpacker = architecture === HOST_ARCHITECTURE ? busybox.path : "busybox";
    const kernel = await chooseKernel(withPackages, options, unpacker);
    const made = join(scratch, "made");
    await mkdir(made, { mode: 0o755 });
    await writeAssets(made, architecture, { kernel, busybox: busybox.content });
    await replaceFolder(made, dir, scratch);
  } catch (cause) {
    if (cause instanceof AppError || signal?.aborted === true) throw cause;
    throw new AppError("guest_assets_missing", "the guest assets could not be installed", {
      meta: { guest_dir: dir },
      cause,
    });
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
  const assets = await readGuestAssets(options.dir, architecture);
  log.info("guest assets installed", { dir, ...assets.versions });
  return { ...assets, installed: true };
}

/** @throws AppError guest_assets_missing when this user may not write there */
async function scratchBeside(dir: string): Promise<string> {
  try {
    await makeFolders(dirname(dir));
    return await mkdtemp(join(dirname(dir), ".guest-"));
  } catch (cause) {
    const what = `${dirname(dir)} cannot be written: run this as root, or choose a folder with --dir`;
    throw new AppError("guest_assets_missing", what, { meta: { guest_dir: dir }, cause });
  }
}

/** A static busybox: its bytes for the guest, and its path for running it here. */
interface Busybox {
  readonly path: string;
  readonly content: Buffer;
}

const BUSYBOX_PATHS = ["bin", "usr/bin", "usr/sbin", "sbin", "usr/local/bin"].flatMap((folder) =>
  ["busybox", "busybox.static", "busybox-static"].map((name) => join(folder, name)),
);

async function busyboxIn(
  root: string,
  architecture: string,
  names = BUSYBOX_PATHS,
): Promise<Busybox | undefined> {
  const { elfMachine } = describeArchitecture(architecture);
  for (const name of names) {
    const path = join(root, name);
    const content = await readFile(path).catch(() => undefined);
    if (content !== undefined && isStatic(content) && content.readUInt16LE(18) === elfMachine)
      return { path, content };
  }
  return undefined;
}

/** Returns the host's busybox if it is static, otherwise the one of the busybox-static package. */
async function staticBusybox(
  withPackages: WithPackages,
  { log, busybox, architecture = HOST_ARCHITECTURE }: InstallOptions,
): Promise<Busybox> {
  const installed = await busyboxIn(
    "/",
    architecture,
    busybox === undefined ? undefined : [busybox],
  );
  if (installed !== undefined) return installed;
  if (busybox !== undefined)
    throw new Error(`${busybox} is not a static program for ${architecture}`);
  log.info("downloading busybox", { package: "busybox-static" });
  const found = await withPackages((packages) => unpackPackages(["busybox-static"], packages)).then(
    (root) => busyboxIn(root, architecture),
    async (cause: unknown) => {
      throw new Error(
        `there is no static busybox: ${adviseOnBusybox(await readOsRelease())}, or name a file for ${architecture} with --busybox`,
        { cause },
      );
    },
  );
  if (found === undefined) throw new Error("package busybox-static has no static busybox");
  return found;
}

/**
 * Reads the operator's kernel if one is given. Otherwise takes the first that is usable: the
 * distribution's small kernel, the kernel that this host runs, or another that is installed.
 */
async function chooseKernel(
  withPackages: WithPackages,
  { kernel, log, signal, architecture = HOST_ARCHITECTURE }: InstallOptions,
  busybox: string,
): Promise<Kernel> {
  const read = (files: KernelFiles) => readKernel(files, busybox, architecture);
  if (kernel !== undefined) return read(kernel);
  const problems: string[] = [];
  const download = () =>
    withPackages(async (packages) => {
      const names = await kernelPackages(packages);
      if (names.length === 0)
        throw new Error("apt knows no small kernel, or cannot reach its sources");
      log.info("downloading the guest kernel", { package: names.join(" ") });
      return unpackPackages(names, packages);
    }).then((root) => findKernel(root));
  // An upgrade may have removed the files of the running kernel.
  const installed =
    architecture === HOST_ARCHITECTURE ? new Set([release(), ...(await listReleases("/"))]) : [];
  for (const own of [undefined, ...installed]) {
    try {
      if (own === undefined) return await read(await download());
      const found = await read(await findKernel("/", own));
      log.info("using this host's own kernel for guests", { kernel: own, why: problems[0] });
      return found;
    } catch (error) {
      if (signal?.aborted === true) throw error;
      problems.push(errorText(error));
    }
  }
  const mayNeedRoot = architecture === HOST_ARCHITECTURE && process.getuid?.() !== 0;
  throw new AppError(
    "guest_assets_missing",
    `there is no kernel for guests: ${problems.join("; ")}; ${mayNeedRoot ? "run this as root, or " : ""}` +
      "give a kernel with --kernel FILE --modules DIR",
  );
}

/** True for a 64-bit ELF executable without an interpreter (program header type 3). */
export function isStatic(elf: Buffer): boolean {
  if (elf.length < 64 || elf.readUInt32BE(0) !== 0x7f454c46 || elf[4] !== 2) return false;
  const at = Number(elf.readBigUInt64LE(32));
  const size = elf.readUInt16LE(54);
  for (let index = 0; index < elf.readUInt16LE(56); index++) {
    if (elf.readUInt32LE(at + index * size) === 3) return false;
  }
  return true;
}

async function makeInitramfs(
  kernel: Kernel,
  busybox: Buffer,
  architecture: string,
): Promise<Buffer> {
  const folders = ["bin", "dev", "guest", "image", "modules", "proc", "sys"];
  const file = (path: string, mode: number, content: Uint8Array) => ({
    path,
    mode: FILE_TYPE.file | mode,
    content,
  });
  return makeCpio([
    ...folders.map((path) => ({ path, mode: FILE_TYPE.folder | 0o755 })),
    // The kernel opens the console for process 1 before anything is mounted.
    { path: "dev/console", mode: FILE_TYPE.character | 0o600, device: { major: 5, minor: 1 } },
    file("bin/busybox", 0o755, busybox),
    file("agent", 0o755, agentProgram(architecture)),
    file("init", 0o755, Buffer.from(INIT_SCRIPT)),
    file(
      MODULE_ORDER_FILE,
      0o644,
      Buffer.from(`${kernel.modules.map(({ name }) => name).join(" ")}\n`),
    ),
    ...kernel.modules.map(({ name, content }) => file(`modules/${name}.ko`, 0o644, content)),
    ...(await packOptionalModules(kernel.optionalModules)),
  ]);
}

async function writeAssets(
  dir: string,
  architecture: string,
  parts: { kernel: Kernel; busybox: Buffer },
): Promise<void> {
  // Not compressed: the guest needs longer to inflate it than the host to read it.
  const initramfs = await makeInitramfs(parts.kernel, parts.busybox, architecture);
  const entry = (bytes: Buffer) => ({ sha256: sha256(bytes), size_bytes: bytes.length });
  const record: GuestRecord = {
    format: 1,
    guest_image_version: `1.0.0+${sha256(initramfs).slice(0, 12)}`,
    agent_version: agentVersion(architecture),
    kernel_version: parts.kernel.release,
    architecture,
    min_memory_mib: estimateMinMemoryMib(parts.kernel.loadedBytes, initramfs.length),
    takes_subnet: true,
    recipe: recipe(architecture),
    files: { [KERNEL]: entry(parts.kernel.image), [INITRAMFS]: entry(initramfs) },
  };
  await writeFile(join(dir, KERNEL), parts.kernel.image, { mode: 0o644, flush: true });
  await writeFile(join(dir, INITRAMFS), initramfs, { mode: 0o644, flush: true });
  const json = `${JSON.stringify(record, undefined, 2)}\n`;
  await writeFile(join(dir, RECORD), json, { mode: 0o644, flush: true });
}

/** Replaces a folder by a finished one. The old one is removed with the scratch folder. */
async function replaceFolder(made: string, dir: string, scratch: string): Promise<void> {
  await rename(dir, join(scratch, "old")).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  });
  await rename(made, dir);
  await syncFolder(dirname(dir));
}

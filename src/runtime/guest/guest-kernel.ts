/**
 * Reads a kernel for guests with the modules that they need. It may come from unpacked packages,
 * from the host itself, or from files that the operator names. Distributions differ in the places
 * and the compression of these files.
 */
import { readFile, readdir, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { gunzipSync, zstdDecompressSync } from "node:zlib";
import { execa } from "execa";
import { errorText } from "../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import { GUEST_MODULES } from "./guest-init.ts";
import { collectInLoadOrder, collectOptionalModules, type KernelModule } from "./guest-modules.ts";
import { readKernelHeader, unpackImage, type KernelHeader } from "./kernel-image.ts";

export interface Kernel extends KernelHeader {
  readonly image: Buffer;
  /** The modules of every boot, in load order. */
  readonly modules: readonly KernelModule[];
  /** The modules that guests load on demand, as far as this kernel has them. */
  readonly optionalModules: readonly KernelModule[];
}

/** Places of a kernel's files. */
export interface KernelFiles {
  readonly image: string;
  /** Folder with `modules.builtin` and the modules below it. */
  readonly modules: string;
}

/** The copy beside the modules comes first, because often only root may read /boot. */
const IMAGE_NAMES = (release: string): string[] => [
  `usr/lib/modules/${release}/vmlinuz`,
  `lib/modules/${release}/vmlinuz`,
  `boot/vmlinuz-${release}`,
  "boot/vmlinuz",
  "boot/Image",
];
const MODULE_FOLDERS = ["usr/lib/modules", "lib/modules"];

const exists = (path: string): Promise<boolean> =>
  stat(path).then(
    () => true,
    () => false,
  );

/** Finds a kernel below a folder such as `/`. @throws Error that names what is missing */
export async function findKernel(root: string, release?: string): Promise<KernelFiles> {
  for (const folder of MODULE_FOLDERS) {
    const releases = release === undefined ? await namesIn(join(root, folder)) : [release];
    for (const name of releases) {
      const modules = join(root, folder, name);
      if (!(await exists(join(modules, "modules.builtin")))) continue;
      for (const place of IMAGE_NAMES(name)) {
        const image = join(root, place);
        if (await exists(image)) return { image, modules };
      }
    }
  }
  throw new Error(`no kernel${release === undefined ? "" : ` ${release}`} with modules in ${root}`);
}

/** Lists the releases that have modules below a folder such as `/`, the newest first. */
export async function listReleases(root: string): Promise<string[]> {
  const names = await Promise.all(MODULE_FOLDERS.map((folder) => namesIn(join(root, folder))));
  return [...new Set(names.flat())].sort((a, b) => b.localeCompare(a, "en", { numeric: true }));
}

const namesIn = (folder: string): Promise<string[]> =>
  readdir(folder).then(
    (names) => names.sort(),
    () => [],
  );

/** @throws Error when a file cannot be read, is not a kernel, or a module is missing */
export async function readKernel(
  files: KernelFiles,
  busybox: string,
  architecture = HOST_ARCHITECTURE,
): Promise<Kernel> {
  const image = await unpackImage(await readFile(files.image)).catch((cause: unknown) => {
    throw new Error(`${files.image} cannot be unpacked`, { cause });
  });
  const header = readKernelHeader(image, architecture);
  if (header === undefined)
    throw new Error(`${files.image} is not a Linux kernel for ${architecture} with pages of 4 KiB`);
  const { release } = header;
  const folder = basename(files.modules);
  if (/^\d/.test(folder) && folder !== release) {
    throw new Error(`${files.image} is kernel ${release}, but the modules are those of ${folder}`);
  }
  const paths = (await readFile(join(files.modules, "modules.builtin"), "utf8")).split("\n");
  const builtIn = new Set(paths.map(moduleName));
  const found = new Map<string, string>();
  for (const path of await readdir(files.modules, { recursive: true })) {
    if (MODULE_FILE.test(path)) found.set(moduleName(path), join(files.modules, path));
  }
  const missing = GUEST_MODULES.map(moduleName).find(
    (name) => !found.has(name) && !builtIn.has(name),
  );
  if (missing !== undefined)
    throw new Error(`kernel ${release} has no module ${missing} in ${files.modules}`);
  const read = async (name: string) => {
    const path = found.get(moduleName(name));
    return path === undefined ? undefined : readModule(path, busybox);
  };
  // ext4 and connection tracking may ask for this checksum by name, not as a dependency.
  const modules = await collectInLoadOrder([...GUEST_MODULES, "crc32c_generic"], read);
  for (const { name } of modules) found.delete(moduleName(name));
  return { ...header, image, modules, optionalModules: await collectOptionalModules(read) };
}

const MODULE_FILE = /\.ko(\.xz|\.zst|\.gz)?$/;

/**
 * Converts `drivers/char/hw_random/virtio-rng.ko.xz` to `virtio_rng`: the kernel treats `-` and `_`
 * alike.
 */
const moduleName = (path: string): string =>
  (path.split("/").at(-1) ?? "").replace(MODULE_FILE, "").replaceAll("-", "_");

/** Decompresses the module here, once, instead of in every guest. */
async function readModule(path: string, busybox: string): Promise<Buffer> {
  const bytes = await readFile(path);
  switch (MODULE_FILE.exec(path)?.[1]) {
    case ".gz":
      return gunzipSync(bytes);
    case ".zst":
      return zstdDecompressSync(bytes);
    case ".xz":
      return decodeXz(bytes, busybox);
    default:
      return bytes;
  }
}

/** Node.js has no decoder for xz, but busybox does, and the guest needs that anyway. */
async function decodeXz(bytes: Buffer, busybox: string): Promise<Buffer> {
  const options = { input: bytes, encoding: "buffer", stripFinalNewline: false } as const;
  try {
    return Buffer.from((await execa(busybox, ["unxz", "-c"], options)).stdout);
  } catch (cause) {
    // The folder may be mounted with noexec, or the busybox lack this part.
    const { stdout } = await execa("xz", ["-dc"], options).catch((error: unknown) => {
      const why = `${errorText(cause)}; ${errorText(error)}`;
      throw new Error(`a kernel module cannot be decompressed: ${why}`);
    });
    return Buffer.from(stdout);
  }
}

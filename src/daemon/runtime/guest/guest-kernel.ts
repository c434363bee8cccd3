/**
 * Reads a kernel for guests with the modules that they need. It may come from unpacked packages,
 * from the host itself, or from files that the operator names. Distributions differ in the places
 * and the compression of these files.
 */
import { readFile, readdir, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { gunzipSync } from "node:zlib";
import { execa } from "execa";
import { errorText } from "../../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../host/architecture.ts";
import { GUEST_MODULES } from "./guest-init.ts";
import { collectOptionalModules, type KernelModule } from "./guest-modules.ts";
import { loadZstd } from "../../host/zstd-library.ts";

export interface Kernel {
  readonly release: string;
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

const IMAGE_NAMES = (release: string): string[] => [
  `boot/vmlinuz-${release}`,
  `boot/vmlinuz`,
  `usr/lib/modules/${release}/vmlinuz`,
  `lib/modules/${release}/vmlinuz`,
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
  const image = await unpackImage(await readFile(files.image));
  const release = RELEASE_READERS[architecture]?.(image)?.match(/^[\w.+~-]+/)?.[0];
  if (release === undefined)
    throw new Error(`${files.image} is not a Linux kernel for ${architecture} with pages of 4 KiB`);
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
  const modules: KernelModule[] = [];
  for (const module of GUEST_MODULES) {
    const path = found.get(module.replaceAll("-", "_"));
    if (path !== undefined)
      modules.push({ name: module, content: await readModule(path, busybox) });
    else if (!builtIn.has(module.replaceAll("-", "_"))) {
      throw new Error(`kernel ${release} has no module ${module} in ${files.modules}`);
    }
  }
  const optionalModules = await collectOptionalModules(async (name) => {
    const path = found.get(name);
    return path === undefined ? undefined : readModule(path, busybox);
  });
  return { release, image, modules, optionalModules };
}

/** Returns a text that begins with the kernel's release. Undefined for any other file. */
const RELEASE_READERS: Readonly<Record<string, (image: Buffer) => string | undefined>> = {
  amd64(image) {
    if (image.toString("latin1", 0x202, 0x206) !== "HdrS") return undefined;
    const at = image.readUInt16LE(0x20e) + 0x200;
    return image.toString("latin1", at, at + 128);
  },
  arm64(image) {
    // The flags name the byte order and the page size (Linux, arch/arm64/booting.rst).
    if (image.toString("latin1", 56, 60) !== "ARMd" || (image.readUInt8(24) & 7) !== 2)
      return undefined;
    return /Linux version (\d\S+)/.exec(image.toString("latin1"))?.[1];
  },
};

/**
 * Kernels for arm64 cannot unpack themselves. They come plain, as gzip, or inside an EFI program.
 */
async function unpackImage(file: Buffer): Promise<Buffer> {
  if (file.toString("hex", 0, 2) === "1f8b") return gunzipSync(file);
  if (file.toString("latin1", 4, 8) !== "zimg") return file;
  const packed = file.subarray(file.readUInt32LE(8)).subarray(0, file.readUInt32LE(12));
  return file.toString("latin1", 24, 28) === "zstd" ? decodeZstd(packed) : unpackImage(packed);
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
      return decodeZstd(bytes);
    case ".xz":
      return decodeXz(bytes, busybox);
    default:
      return bytes;
  }
}

async function decodeZstd(bytes: Buffer): Promise<Buffer> {
  const { decoder } = await loadZstd();
  return Buffer.concat([...decoder.decodeStreaming([bytes])].map((piece) => Buffer.from(piece)));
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

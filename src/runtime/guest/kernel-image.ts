/** Unpacks a kernel's image, and reads what its header says. */
import { gunzipSync, zstdDecompressSync } from "node:zlib";

export interface KernelHeader {
  readonly release: string;
  /** The memory that the kernel's own code and data take during the boot. */
  readonly loadedBytes: number;
}

const toHeader = (text: string | undefined, loadedBytes: number): KernelHeader | undefined => {
  const release = text?.match(/^[\w.+~-]+/)?.[0];
  return release === undefined ? undefined : { release, loadedBytes };
};

/** See Linux's arch/x86/boot.rst and arch/arm64/booting.rst. */
const HEADER_READERS: Readonly<Record<string, (image: Buffer) => KernelHeader | undefined>> = {
  amd64(image) {
    if (image.length < 0x264 || image.toString("latin1", 0x202, 0x206) !== "HdrS") return undefined;
    const at = image.readUInt16LE(0x20e) + 0x200;
    return toHeader(image.toString("latin1", at, at + 128), image.readUInt32LE(0x260));
  },
  arm64(image) {
    // The flags name the byte order and the page size.
    if (image.toString("latin1", 56, 60) !== "ARMd" || (image.readUInt8(24) & 7) !== 2)
      return undefined;
    const text = /Linux version (\d\S+)/.exec(image.toString("latin1"))?.[1];
    return toHeader(text, image.readUInt32LE(16));
  },
};

/** Undefined for any file but a kernel for that architecture. */
export const readKernelHeader = (image: Buffer, architecture: string): KernelHeader | undefined =>
  HEADER_READERS[architecture]?.(image);

const PE = { headerBytes: 24, sectionBytes: 40 } as const;

/** Finds the kernel in an EFI program that only starts it: Ubuntu's stubble, or systemd's stub. */
function findLinuxSection(file: Buffer): Buffer | undefined {
  if (file.length < 64 || file.toString("latin1", 0, 2) !== "MZ") return undefined;
  const header = file.subarray(file.readUInt32LE(60));
  if (header.length < PE.headerBytes || header.toString("latin1", 0, 4) !== "PE\0\0")
    return undefined;
  const table = header.subarray(PE.headerBytes + header.readUInt16LE(20));
  const count = Math.min(header.readUInt16LE(6), Math.floor(table.length / PE.sectionBytes));
  for (let index = 0; index < count; index++) {
    const section = table.subarray(index * PE.sectionBytes);
    if (section.toString("latin1", 0, 8) !== ".linux\0\0") continue;
    // The size in the file is padded, and the size in memory may include the kernel's variables.
    const bytes = Math.min(section.readUInt32LE(8), section.readUInt32LE(16));
    return cutPart(file, section.readUInt32LE(20), bytes);
  }
  return undefined;
}

function cutPart(file: Buffer, from: number, bytes: number): Buffer {
  if (from === 0 || from + bytes > file.length) throw new Error("the kernel in it is incomplete");
  return file.subarray(from, from + bytes);
}

/**
 * Kernels for arm64 cannot unpack themselves. They come plain, as gzip, inside an EFI program, or
 * in several of these.
 */
export async function unpackImage(file: Buffer): Promise<Buffer> {
  if (file.toString("hex", 0, 2) === "1f8b") return unpackImage(gunzipSync(file));
  const section = findLinuxSection(file);
  if (section !== undefined) return unpackImage(section);
  if (file.toString("latin1", 4, 8) !== "zimg") return file;
  const packed = cutPart(file, file.readUInt32LE(8), file.readUInt32LE(12));
  return file.toString("latin1", 24, 28) === "zstd"
    ? zstdDecompressSync(packed)
    : unpackImage(packed);
}

/**
 * Writes and reads "newc" cpio archives, which the kernel unpacks as its initial root (kernel
 * documentation, driver-api/early-userspace/buffer-format). Equal entries give equal bytes: there
 * are no timestamps, and the owner is always 0.
 */
export interface CpioEntry {
  /** Relative, without a leading slash. Parents must come before their children. */
  readonly path: string;
  /** File type and permission bits. */
  readonly mode: number;
  /** A file's bytes, or a symlink's target. */
  readonly content?: Uint8Array;
  readonly device?: { readonly major: number; readonly minor: number };
}

/** File type bits of `CpioEntry.mode`. */
export const FILE_TYPE = {
  folder: 0o040000,
  character: 0o020000,
  file: 0o100000,
  symlink: 0o120000,
} as const;

const hex = (value: number): string => value.toString(16).padStart(8, "0").toUpperCase();
const padding = (length: number): Buffer => Buffer.alloc((4 - (length % 4)) % 4);

function record(entry: CpioEntry, inode: number): Buffer[] {
  const content = Buffer.from(entry.content ?? new Uint8Array());
  const name = Buffer.from(`${entry.path}\0`);
  const device = entry.device ?? { major: 0, minor: 0 };
  const fields = [inode, entry.mode, 0, 0, 1, 0, content.length, 0, 0];
  const header = Buffer.from(
    `070701${[...fields, device.major, device.minor, name.length, 0].map(hex).join("")}`,
  );
  return [header, name, padding(header.length + name.length), content, padding(content.length)];
}

/**
 * Archives the entries in order. The length is a multiple of 4, so that archives can be
 * concatenated.
 */
export function makeCpio(entries: readonly CpioEntry[]): Buffer {
  const parts = entries.flatMap((entry, index) => record(entry, index + 1));
  parts.push(...record({ path: "TRAILER!!!", mode: 0 }, 0));
  return Buffer.concat(parts);
}

const HEADER_BYTES = 110;
const align = (offset: number): number => Math.ceil(offset / 4) * 4;

/** Returns the content of an entry that `makeCpio` has written. */
export function findCpioFile(archive: Buffer, path: string): Buffer | undefined {
  const readField = (at: number) => Number(`0x${archive.toString("latin1", at, at + 8)}`);
  for (let at = 0; at + HEADER_BYTES <= archive.length;) {
    const [contentBytes, nameBytes] = [readField(at + 54), readField(at + 94)];
    const nameEnd = at + HEADER_BYTES + nameBytes;
    const start = align(nameEnd);
    if (archive.toString("utf8", at + HEADER_BYTES, nameEnd) === `${path}\0`)
      return archive.subarray(start, start + contentBytes);
    at = align(start + contentBytes);
  }
  return undefined;
}

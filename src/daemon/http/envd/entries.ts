/** Files and folders as envd's protocol describes them. */
import { posix } from "node:path";
import type { GuestAccounts, GuestFile } from "../../../domain/index.ts";

/** Begins the names of extended attributes that hold a file's metadata. */
export const METADATA_PREFIX = "user.e2b.";

const TYPES = {
  file: "FILE_TYPE_FILE",
  folder: "FILE_TYPE_DIRECTORY",
  other: "FILE_TYPE_UNSPECIFIED",
} as const;

function formatPermissions({ type, target, mode }: GuestFile): string {
  const first = target !== undefined ? "L" : type === "folder" ? "d" : "-";
  const letter = (bit: number): string =>
    (mode & (1 << bit)) === 0 ? "-" : (["x", "w", "r"][bit % 3] ?? "");
  return first + [8, 7, 6, 5, 4, 3, 2, 1, 0].map(letter).join("");
}

export function readMetadata({ attributes = {} }: GuestFile): Record<string, string> {
  const own = Object.entries(attributes).filter(([name]) => name.startsWith(METADATA_PREFIX));
  return Object.fromEntries(
    own.map(([name, value]) => [name.slice(METADATA_PREFIX.length), value]),
  );
}

/** @param path as it was requested, if it is not the file's own */
export function toEntry(file: GuestFile, accounts: GuestAccounts, path = file.path): object {
  const { target, targetMode } = file;
  const isBroken = target !== undefined && targetMode === undefined;
  const metadata = readMetadata(file);
  return {
    name: posix.basename(path),
    type: isBroken ? "FILE_TYPE_SYMLINK" : TYPES[file.type],
    path,
    size: String(file.sizeBytes),
    mode: targetMode ?? file.mode,
    permissions: formatPermissions(file),
    owner: accounts.userName(file.uid),
    group: accounts.groupName(file.gid),
    modifiedTime: new Date(file.modifiedMs).toISOString(),
    ...(target === undefined ? {} : { symlinkTarget: target, isSymlink: true }),
    ...(Object.keys(metadata).length === 0 ? {} : { metadata }),
  };
}

/** Names the parts into which a node divides the space of its data folder. */

/** A file that several parts share through hard links counts for the first of these parts. */
export const DATA_FOLDER_PARTS = {
  base_snapshots: "base snapshots",
  images: "images",
  saved_guests: "saved guests of templates",
  snapshots: "snapshots",
  build_cache: "build cache",
  volumes: "volumes and their snapshots",
  running_sandboxes: "running sandboxes",
  paused_sandboxes: "paused sandboxes",
  stopped_sandboxes: "stopped sandboxes",
  copies: "checkpoints and copies of volumes",
  uploads: "uploads",
  work: "running jobs and waiting VMs",
  logs: "logs and history",
  catalog: "catalog",
  spare_space: "spare space for deletions",
  guest_files: "guest kernel",
  other: "other files",
} as const;
export type DataFolderPart = keyof typeof DATA_FOLDER_PARTS;

const NAMES: Readonly<Record<string, string>> = DATA_FOLDER_PARTS;

/**
 * Lists the parts that take space in any of the folders, largest first, with their size in each
 * folder. A newer node may report further parts.
 */
export function describeParts(
  folders: readonly { readonly parts: Readonly<Record<string, number>> }[],
) {
  return [...new Set(folders.flatMap(({ parts }) => Object.keys(parts)))]
    .map((part) => {
      const sizes = folders.map(({ parts }) => parts[part] ?? 0);
      return { name: NAMES[part] ?? part, sizes, bytes: sizes.reduce((sum, size) => sum + size) };
    })
    .filter(({ bytes }) => bytes > 0)
    .sort((a, b) => b.bytes - a.bytes);
}

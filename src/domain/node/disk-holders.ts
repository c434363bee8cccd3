/**
 * Describes the paused and stopped sandboxes and the volumes on a disk, which only users delete.
 */
import { formatBytes } from "../base/bytes.ts";

export const DISK_HOLDERS = ["paused_sandboxes", "stopped_sandboxes", "volumes"] as const;
export type DiskHolder = (typeof DISK_HOLDERS)[number];
export type DiskHolders = Readonly<
  Record<DiskHolder, { readonly count: number; readonly bytes: number }>
>;

const TEXTS = {
  paused_sandboxes: ["paused sandbox", "paused sandboxes", "sandbox list --status PAUSED"],
  stopped_sandboxes: ["stopped sandbox", "stopped sandboxes", "sandbox list --status STOPPED"],
  volumes: ["volume", "volumes", "volume list"],
} as const;

/** Lists the kinds that exist, largest first. `text` is such as `1.2 GiB in 9 paused sandboxes`. */
export const describeHolders = (holders: DiskHolders | undefined) =>
  DISK_HOLDERS.flatMap((kind) => {
    const { count = 0, bytes = 0 } = holders?.[kind] ?? {};
    const [one, many, command] = TEXTS[kind];
    const text = `${formatBytes(bytes)} in ${count} ${count === 1 ? one : many}`;
    return count === 0 ? [] : [{ bytes, text, plural: many, command }];
  }).sort((a, b) => b.bytes - a.bytes);

/** Blank if there are none. */
export const holdersText = (holders: DiskHolders | undefined): string =>
  describeHolders(holders)
    .map(({ text }) => text)
    .join(", ");

/**
 * Describes the paused and stopped sandboxes and the volumes on a disk, which only users delete.
 */
import { formatBytes } from "../base/bytes.ts";

export const DISK_CONSUMERS = ["paused_sandboxes", "stopped_sandboxes", "volumes"] as const;
export type DiskConsumer = (typeof DISK_CONSUMERS)[number];
export type DiskConsumers = Readonly<
  Record<DiskConsumer, { readonly count: number; readonly bytes: number }>
>;

const TEXTS = {
  paused_sandboxes: ["paused sandbox", "paused sandboxes", "sandbox list --status PAUSED"],
  stopped_sandboxes: ["stopped sandbox", "stopped sandboxes", "sandbox list --status STOPPED"],
  volumes: ["volume", "volumes", "volume list"],
} as const;

/** Lists the kinds that exist, largest first. `text` is such as `1.2 GiB in 9 paused sandboxes`. */
export const describeConsumers = (consumers: DiskConsumers | undefined) =>
  DISK_CONSUMERS.flatMap((kind) => {
    const { count = 0, bytes = 0 } = consumers?.[kind] ?? {};
    const [singular, many, command] = TEXTS[kind];
    const text = `${formatBytes(bytes)} in ${count} ${count === 1 ? singular : many}`;
    return count === 0 ? [] : [{ bytes, text, plural: many, command }];
  }).sort((a, b) => b.bytes - a.bytes);

/** Blank if there are none. */
export const consumersText = (consumers: DiskConsumers | undefined): string =>
  describeConsumers(consumers)
    .map(({ text }) => text)
    .join(", ");

/** Reads what a guest uses of its memory, disk and network. */
import type { GuestUse } from "../../domain/index.ts";
import { workOn } from "./file-work.ts";
import { readText } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";

const KIBIBYTE = 1_024;

/** Parses lines such as `MemFree:  1234 kB`. */
function parseMemory(meminfo: string) {
  const bytes = (name: string): number =>
    Number(new RegExp(`^${name}:\\s+(\\d{1,15}) kB`, "m").exec(meminfo)?.[1] ?? 0) * KIBIBYTE;
  const memoryTotalBytes = bytes("MemTotal");
  const memoryCacheBytes = bytes("Buffers") + bytes("Cached") + bytes("SReclaimable");
  const free = bytes("MemFree") + memoryCacheBytes;
  return {
    memoryTotalBytes,
    memoryCacheBytes,
    memoryUsedBytes: Math.max(0, memoryTotalBytes - free),
  };
}

const parseCount = (text: string): number => (/^\d{1,20}\n?$/.test(text) ? Number(text) : 0);

/** Of the guest's own card only: bridges of containers would count their traffic again. */
const NETWORK_COUNTERS = "/sys/class/net/eth0/statistics";

const CONTAINER_GROUP = "/sys/fs/cgroup/commands";

/** Undefined in a guest without a container. */
async function measureContainer(connection: AgentConnection): Promise<GuestUse["container"]> {
  const read = (name: string) => readText(connection, `${CONTAINER_GROUP}/${name}`);
  // All at once: a later read would be no part of the probe, and would keep the guest awake.
  const [memory, pids, stat] = await Promise.all([
    read("memory.current"),
    read("pids.current"),
    read("memory.stat"),
  ]);
  if (memory === "") return undefined;
  return {
    pids: parseCount(pids),
    memory_bytes: parseCount(memory),
    inactive_file_bytes: parseCount(/^inactive_file (\d+)$/m.exec(stat)?.[1] ?? ""),
  };
}

export async function measureGuest(connection: AgentConnection): Promise<GuestUse> {
  const [meminfo, received, sent, { bytes: disk }, container] = await Promise.all([
    readText(connection, "/proc/meminfo"),
    readText(connection, `${NETWORK_COUNTERS}/rx_bytes`),
    readText(connection, `${NETWORK_COUNTERS}/tx_bytes`),
    workOn(connection, "d", "/"),
    measureContainer(connection),
  ]);
  const blocks = (at: number): number =>
    disk.length >= at + 8 ? Number(disk.readBigUInt64LE(at)) : 0;
  return {
    ...parseMemory(meminfo),
    diskTotalBytes: blocks(0),
    diskUsedBytes: Math.max(0, blocks(0) - blocks(8)),
    receivedBytes: parseCount(received),
    sentBytes: parseCount(sent),
    ...(container && { container }),
  };
}

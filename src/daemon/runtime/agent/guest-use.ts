/** Reads what a guest uses of its memory, disk and network. */
import type { GuestUse } from "../../../domain/index.ts";
import { readText, workOn } from "./guest-commands.ts";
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

const parseCount = (text: string): number => (/^\d{1,20}$/.test(text) ? Number(text) : 0);

/** Adds up the interfaces' lines, `eth0: received 7 numbers sent …`, except the loopback's. */
function parseNetwork(devices: string): { receivedBytes: number; sentBytes: number } {
  let [receivedBytes, sentBytes] = [0, 0];
  for (const [, name, numbers = ""] of devices.matchAll(/^ *([^\s:]+):(.*)$/gm)) {
    if (name === "lo") continue;
    const all = numbers.trim().split(/\s+/).map(parseCount);
    receivedBytes += all[0] ?? 0;
    sentBytes += all[8] ?? 0;
  }
  return { receivedBytes, sentBytes };
}

export async function measureGuest(connection: AgentConnection): Promise<GuestUse> {
  const [meminfo, devices, { bytes: disk }] = await Promise.all([
    readText(connection, "/proc/meminfo"),
    readText(connection, "/proc/net/dev"),
    workOn(connection, "d", "/"),
  ]);
  const blocks = (at: number): number =>
    disk.length >= at + 8 ? Number(disk.readBigUInt64LE(at)) : 0;
  return {
    ...parseMemory(meminfo),
    diskTotalBytes: blocks(0),
    diskUsedBytes: Math.max(0, blocks(0) - blocks(8)),
    ...parseNetwork(devices),
  };
}

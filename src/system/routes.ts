/** Reads this host's routes from /proc. */
import { closeSync, openSync, readSync } from "node:fs";
import { endianness } from "node:os";

export interface Route {
  readonly device: string;
  /** Such as `192.0.2.0/24`. */
  readonly range: string;
  readonly bits: number;
  readonly hasGateway: boolean;
}

const RTF_GATEWAY = 0x2;
/** Marks what the kernel has learned about a single destination, such as its MTU. */
const RTF_CACHE = 0x100_0000;
/** At least 3,000 routes. A router with the internet's whole table would block the thread. */
const MAX_TABLE_BYTES = 512 * 1_024;

/** Returns the fields of each line. Empty if the kernel lacks the table's protocol. */
function readTable(name: string): string[][] {
  let descriptor: number;
  try {
    descriptor = openSync(`/proc/self/net/${name}`, "r");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
  try {
    const page = Buffer.allocUnsafe(4_096);
    let text = "";
    while (text.length < MAX_TABLE_BYTES) {
      const bytes = readSync(descriptor, page);
      if (bytes === 0) break;
      text += page.toString("latin1", 0, bytes);
    }
    const wholeLines = text.split("\n").slice(0, -1);
    return wholeLines.map((line) => line.split(/\s+/));
  } finally {
    closeSync(descriptor);
  }
}

const hasFlag = (hex: string, flag: number): boolean => (Number.parseInt(hex, 16) & flag) !== 0;

function toBytes(hex: string): number[] {
  const bytes = [...Buffer.from(hex, "hex")];
  return endianness() === "LE" ? bytes.reverse() : bytes;
}

export const listV4Routes = (): Route[] =>
  readTable("route")
    .slice(1)
    .map(([device = "", destination = "", , flags = "", , , , mask = ""]) => {
      const bits = Number.parseInt(mask, 16).toString(2).replaceAll("0", "").length;
      const range = `${toBytes(destination).join(".")}/${bits}`;
      return { device, range, bits, hasGateway: hasFlag(flags, RTF_GATEWAY) };
    });

export const listV6Routes = (): Route[] =>
  readTable("ipv6_route").flatMap(([destination = "", length = "", ...rest]) => {
    const [flags = "", device = ""] = rest.slice(6);
    if (hasFlag(flags, RTF_CACHE)) return [];
    const bits = Number.parseInt(length, 16);
    const range = `${destination.replace(/.{4}(?!$)/g, "$&:")}/${bits}`;
    return { device, range, bits, hasGateway: hasFlag(flags, RTF_GATEWAY) };
  });

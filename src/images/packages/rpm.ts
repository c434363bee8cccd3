/** Reads rpm's database of installed packages, an SQLite file with one header for each package. */
import type { InstalledPackage } from "../../domain/core.ts";
import { toPackage, withSource } from "./databases.ts";
import { readTable } from "./sqlite-table.ts";

const TAGS = {
  name: 1000,
  version: 1001,
  release: 1002,
  epoch: 1003,
  architecture: 1022,
  source: 1044,
} as const;
const ENTRY_BYTES = 16;
const INT32 = 4;

/** @throws Error for a damaged database */
export function parseRpm(database: Buffer): InstalledPackage[] {
  const found: InstalledPackage[] = [];
  for (const [, header] of readTable(database, "Packages")) {
    if (Buffer.isBuffer(header)) found.push(...packageIn(header));
  }
  return found;
}

function packageIn(header: Buffer): InstalledPackage[] {
  const entries = header.readUInt32BE(0);
  const data = 8 + entries * ENTRY_BYTES;
  const values = new Map<number, string>();
  for (let at = 8; at < data; at += ENTRY_BYTES) {
    const tag = header.readUInt32BE(at);
    if (!Object.values<number>(TAGS).includes(tag)) continue;
    const start = data + header.readUInt32BE(at + 8);
    const isNumber = header.readUInt32BE(at + 4) === INT32;
    const value = isNumber
      ? String(header.readUInt32BE(start))
      : header.toString("utf8", start, Math.max(start, header.indexOf(0, start)));
    values.set(tag, value);
  }
  const name = values.get(TAGS.name);
  // Keys that sign packages are stored as packages.
  if (name === "gpg-pubkey") return [];
  const epoch = values.get(TAGS.epoch);
  const version = `${values.get(TAGS.version) ?? ""}-${values.get(TAGS.release) ?? ""}`;
  const withEpoch = (text: string) => (epoch === undefined ? text : `${epoch}:${text}`);
  const found = toPackage("rpm", name, withEpoch(version), values.get(TAGS.architecture));
  // NAME-VERSION-RELEASE.src.rpm, of which only the name may have dashes.
  const parts = (values.get(TAGS.source) ?? "").replace(/\.(no)?src\.rpm$/, "").split("-");
  if (parts.length < 3) return withSource(found, undefined);
  return withSource(found, parts.slice(0, -2).join("-"), withEpoch(parts.slice(-2).join("-")));
}

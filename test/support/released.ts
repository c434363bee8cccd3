/** Data that the released commits wrote, and what their API listed about it. */
import { readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { RELEASES, type Release } from "../../scripts/lib/released.mjs";
import type { Row } from "./daemon.ts";
import { walkLiveFiles } from "./live-files.ts";

/** Only its interfaces for programs are promised, and only it may share a cluster with this release. */
export const LATEST_RELEASE = RELEASES.at(-1)!;

export const listReleasesSince = (first: Release): Release[] =>
  RELEASES.slice(RELEASES.indexOf(first));

export const fixturePath = (release: Release, name: string) =>
  join(import.meta.dirname, "../fixtures/released", release, name);

export const readReleased = (release: Release, name: string): unknown =>
  JSON.parse(readFileSync(fixturePath(release, `${name}.json`), "utf8"));

/** Unpacks an archive below `dir`; holes in its files stay holes. */
export async function unpackReleased(
  release: Release,
  name: "alone" | "three" | "files" | "records" | "catalog",
  dir: string,
): Promise<void> {
  const extract = (archive: string, zstdFlags: string) =>
    execa("tar", ["-I", `zstd -d ${zstdFlags}`, "-x", "-S", "-f", archive], { cwd: dir });
  if (release === "b0686d1" || name !== "alone") {
    await extract(fixturePath(release, `${name}.tar.zst`), "--long=27");
    return;
  }
  // The guests of both releases have the same kernel in memory, so the later archive is a patch.
  const base = fixturePath("b0686d1", "alone.tar.zst");
  await execa("zstd", ["-d", "--long=27", base, "-o", "base.tar"], { cwd: dir });
  await extract(fixturePath(release, "alone.patch.zst"), "--long=29 --patch-from=base.tar");
  await rm(join(dir, "base.tar"));
}

/**
 * Returns the last lists of the released API, keyed by the last part of their path. Deleted
 * sandboxes and revoked tokens are left out, because a daemon forgets them after some days.
 */
export function releasedLists(
  release: Release,
  name: "alone" | "three" | "records",
): Record<string, Row[]> {
  const lists = Object.entries(readReleased(release, name) as Record<string, Row[]>);
  const isPermanent = (row: Row) => row["status"] !== "DELETED" && row["state"] !== "revoked";
  return Object.fromEntries(
    lists.map(([kind, rows]) => [kind, rows.filter(isPermanent).map(withoutDeadline)]),
  );
}

/** A daemon renews the deadline of an artifact that is in use, which also updates the record. */
function withoutDeadline(row: Row): Row {
  const { gc_deadline, updated_at: _updatedAt, ...rest } = row;
  return gc_deadline === undefined ? row : rest;
}

/** Fields that depend on the host, its file system or the time. */
const MAY_CHANGE = new Set([
  "node_ip",
  "compat_checked_unix",
  "disk_bytes",
  "artifact_disk_bytes",
  "artifact_own_bytes",
  "used_bytes",
  "last_used_at",
  // A webhook's attempts go on, and the time of its last delivery is kept in memory only.
  "failures",
  "last_delivered_at",
]);

/**
 * Reduces `now` to what `then` also has, in the order of `then`: new fields and a new order are no
 * loss.
 */
export function projectOnto(then: unknown, now: unknown): unknown {
  if (Array.isArray(then) && Array.isArray(now)) return projectItems(then, now);
  if (!isRow(then) || !isRow(now)) return now;
  const fields = Object.entries(then).map(([name, value]) => {
    return [name, MAY_CHANGE.has(name) ? value : projectOnto(value, now[name])];
  });
  return Object.fromEntries(fields);
}

const isRow = (value: unknown): value is Row => typeof value === "object" && value !== null;

function projectItems(then: readonly unknown[], now: readonly unknown[]): unknown[] {
  return then.map((item, index) => {
    const field = ID_FIELDS.find((name) => isRow(item) && item[name] !== undefined);
    if (field === undefined) return projectOnto(item, now[index]);
    const match = now.find((row) => isRow(row) && row[field] === (item as Row)[field]);
    return projectOnto(item, match);
  });
}

/** Fields that identify a row in the API's lists; the first one present counts. */
const ID_FIELDS = [
  "sequence",
  "job_id",
  "sandbox_id",
  "snapshot_id",
  "change_id",
  "name",
  "node_id",
  "template_id",
  "artifact_id",
];

const KEPT_FOLDERS = /(^|\/)(artifacts|templates|snapshots)\//;

/** Lists paths and sizes of the files of artifacts, templates and snapshots. */
export function filesBelow(dir: string): string[] {
  const lines = [...walkLiveFiles(dir)]
    .filter(({ name, stats }) => stats.isFile() && KEPT_FOLDERS.test(name))
    .map(({ name, stats }) => `${name} ${stats.size}`);
  // An empty list would be contained in every later list.
  if (lines.length === 0) throw new Error(`${dir} has no artifacts, templates or snapshots`);
  return lines;
}

/** The end of a sequence: everything is deleted, and files, processes and rows must be gone. */
import { cp, readFile, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { FACT_KINDS, RECORD_KINDS, type LocalTableName } from "../../src/domain/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { processesBelow } from "../support/daemon.ts";
import { walkLiveFiles } from "../support/live-files.ts";
import { realClock, recordedLog } from "../support/storage.ts";
import type { Cluster } from "./cluster.ts";
import { awaitAgreement } from "./finding.ts";
import { fallsAsleep, NODES } from "./model.ts";
import type { Operation, Runner } from "./operation.ts";
import { readFile as readGuestFile } from "./operations/files.ts";
import { deleteNetwork } from "./operations/networks.ts";
import { deleteSandbox, resumeSandbox } from "./operations/sandboxes.ts";
import { deleteSecret } from "./operations/secrets.ts";
import { deleteSnapshot } from "./operations/snapshots.ts";
import { recover } from "./operations/space.ts";
import { deleteTemplate, toggleProtection } from "./operations/templates.ts";
import { deleteUpload } from "./operations/uploads.ts";
import { deleteVolume } from "./operations/volumes.ts";
import { deleteWebhook } from "./operations/webhooks.ts";

export async function deleteEverything(runner: Runner): Promise<void> {
  await runner.perform(recover);
  await runner.cluster.limits.makeRoom();
  const { sandboxes, sources, volumes, uploads, webhooks } = runner.model;
  // The sandbox with a shared volume's disk goes first, because it may be paused.
  const byDisk = Object.values(sandboxes).sort(
    (a, b) => Number(!!a.isServed) - Number(!!b.isServed),
  );
  for (const sandbox of byDisk) {
    // This is the last opportunity to compare what was saved.
    if (sandbox.status === "PAUSED") await runner.perform(resumeSandbox, sandbox.key);
    if (fallsAsleep(sandbox)) await runner.perform(readGuestFile, sandbox.key);
    await runner.perform(deleteSandbox, sandbox.key);
  }
  for (const { key, kind, isProtected } of Object.values(sources)) {
    if (isProtected) await runner.perform(toggleProtection, key);
    await runner.perform(kind === "snapshot" ? deleteSnapshot : deleteTemplate, key);
  }
  const deleteAll = async (table: object, operation: Operation) => {
    for (const key of Object.keys(table)) await runner.perform(operation, key);
  };
  for (const owner of runner.model.networks) await runner.perform(deleteNetwork, owner);
  await deleteAll(runner.model.secrets, deleteSecret);
  await deleteAll(volumes, deleteVolume);
  const api = runner.cluster.api(NODES[0]);
  for (const { template_id, purpose } of await api.list("/v1/templates")) {
    if (purpose === "empty")
      await api.send("DELETE /v1/templates/{id}", { params: [String(template_id)] });
  }
  await deleteAll(uploads, deleteUpload);
  await deleteAll(webhooks, deleteWebhook);
}

/** What a node keeps on purpose after all objects are gone. */
const KEPT: Readonly<Record<string, RegExp>> = {
  "the catalog, whose rows are compared": /^file catalog\//,
  "base snapshots, for an hour": /^file sandboxes\/\.bases\//,
  "warm VMs for images": /^(file sandboxes\/\.waiting\/|process .* guest=templatecenter-base )/,
  "the disk server, for ten minutes": /^process templatecenter-disks /,
  "results of build steps, for later builds": /^file builds\//,
  "failed operations, among the latest jobs": /^entry job op-.* FAILED$/,
  "deleted sandboxes, for a day": /^(row setting ended-sandbox|file ended|file requests)\//,
  "events, usage and graphs": /^(row setting (sandbox-event\/|usage[/-])|file history\/)/,
  "leaderships that were not released, until their session ends": /^entry leader /,
  "one row for each member": /^(entry session |row setting audit-noted\/)/,
  "revoked tokens, and the names of deleted projects": /^entry cluster (token|project)-/,
  "outboxes of deleted templates, until the next sweep": /^entry cluster outbox-/,
  "the key of secrets, and certificate authorities": /^(file secret-keys\/|entry authority )/,
  "single values of the node": /^row setting [^/]+$/,
  "the cache of on-demand images, and their index":
    /^file artifacts\/chunks\/(cache\/|images\/|server\/|index$)/,
};

/** The other tables are histories, or belong to the protocols between members. */
const TABLES: readonly LocalTableName[] = ["sandbox", "driver-snapshot", "setting"];

/** Reads a copy of the catalog, because the daemon has the lock of the original. */
async function readRows(dataDir: string, dir: string): Promise<string[]> {
  await rm(dir, { recursive: true, force: true });
  await cp(join(dataDir, "catalog"), dir, { recursive: true, dereference: true });
  const catalog = await openCatalog({ dir, log: recordedLog(), clock: realClock });
  try {
    const entries = [...RECORD_KINDS, ...FACT_KINDS].flatMap((kind) => [...catalog.list(kind)]);
    const rows = entries.map(({ kind, id, owner, value = {} }) =>
      ["entry", kind, id, "of", owner, "status" in value ? String(value.status) : ""].join(" "),
    );
    for (const table of TABLES) {
      for await (const [key] of catalog.table(table).range()) rows.push(`row ${table} ${key}`);
    }
    return rows;
  } finally {
    await catalog.close();
  }
}

/** Lists the files, processes and rows of all nodes, without those that are kept on purpose. */
export async function readRemains({ daemons, dir, buildBases }: Cluster): Promise<string[]> {
  const remains: string[] = [];
  for (const [node, { dataDir }] of daemons) {
    const found = await readRows(dataDir, join(dir, "catalog"));
    const files = Array.from(walkLiveFiles(dataDir), ({ name, stats }) => {
      const folder = basename(dirname(name));
      // The MACs of a layer are named by its inode, and stay as long as that layer.
      const isMacs = folder === "layer-macs";
      const inode = isMacs ? parseInt(basename(name), 10) : stats.ino;
      return { name, isStored: isMacs || folder === "content", inode };
    });
    // Stored content with a lease is judged by the name of that lease.
    const leased = new Set(files.flatMap(({ isStored, inode }) => (isStored ? [] : inode)));
    for (const { name, isStored, inode } of files)
      if (!isStored || !leased.has(inode)) found.push(`file ${name}`);
    for (const pid of await processesBelow(dataDir)) {
      found.push(`process ${(await readFile(`/proc/${pid}/cmdline`, "utf8")).replace(/\0/g, " ")}`);
    }
    // Packs have no digest in their names. The manifest of any other image is still reported.
    const hasBase = buildBases.some((base) => found.includes(`file artifacts/chunks/held/${base}`));
    const isKept = (text: string) =>
      (hasBase && /^file artifacts\/chunks\/(packs|layers)\//.test(text)) ||
      Object.values(KEPT).some((pattern) => pattern.test(text)) ||
      buildBases.some((base) => text.includes(base));
    remains.push(...found.filter((text) => !isKept(text)).map((text) => `${node}: ${text}`));
  }
  return remains;
}

export const awaitNoRemains = (cluster: Cluster, atStart: readonly string[]): Promise<void> =>
  awaitAgreement("left over", async () => {
    await cluster.api(NODES[0]).send("POST /v1/gc");
    return (await readRemains(cluster)).filter((text) => !atStart.includes(text));
  });

/** Measures what a template takes on this node's disk, and what its deletion would free. */
import type { Stats } from "node:fs";
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import {
  ARTIFACTS_BY_DIGEST,
  TEMPLATES_BY_ARTIFACT,
  noneIfMissing,
  type ContentStore,
  type NodeTemplateDisk,
} from "../../../domain/index.ts";
import { findHeldBytes } from "../artifacts/held-bytes.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

const BLOCK_BYTES = 512;

interface TemplateUseDeps extends NodeDeps<"records" | "store"> {
  readonly content: Pick<ContentStore, "countUses">;
  readonly templatesDir: string;
  /** The driver's folders of base snapshots and of waiting VMs. */
  readonly basesDir: string;
  readonly poolDir: string;
}

/** Lists the hard links below the folders, by their file. */
async function listLinks(...dirs: string[]): Promise<Map<string, Stats[]>> {
  const links: Stats[] = [];
  for (const dir of dirs) {
    for (const name of await readdir(dir, { recursive: true }).catch(noneIfMissing)) {
      const stats = await lstat(join(dir, name)).catch(noneIfMissing);
      if (!Array.isArray(stats) && stats.isFile()) links.push(stats);
    }
  }
  return Map.groupBy(links, ({ dev, ino }) => `${dev}:${ino}`);
}

function measureImage({ records, store }: TemplateUseDeps, templateId: string) {
  const artifact = records.get("artifact", records.get("template", templateId)?.artifact_id ?? "");
  const used = artifact && findHeldBytes(store, artifact);
  if (artifact === undefined || used === undefined) return { used: 0, freed: 0 };
  const users = records
    .index(ARTIFACTS_BY_DIGEST)
    .list(artifact.digest)
    .reduce(
      (sum, { artifact_id }) => sum + records.index(TEMPLATES_BY_ARTIFACT).count(artifact_id),
      0,
    );
  return { used, freed: users > 1 ? 0 : (store.diskBytes(artifact.digest) ?? used) };
}

export async function measureTemplate(
  deps: TemplateUseDeps,
  templateId: string,
  withFreed: boolean,
): Promise<NodeTemplateDisk> {
  const { templatesDir, content } = deps;
  // Each generation of the replica has a folder, whose name is the id with a suffix.
  const names = (await readdir(templatesDir)).filter((name) => name.split(".")[0] === templateId);
  const own = await listLinks(...names.map((name) => join(templatesDir, name)));
  const ofBases = await listLinks(deps.basesDir);
  // Waiting VMs end with their template or base snapshot, so their links keep nothing.
  const ofPool = withFreed ? await listLinks(deps.poolDir) : undefined;
  const image = measureImage(deps, templateId);
  const used = { saved_guest_bytes: 0, base_snapshot_bytes: 0, image_bytes: image.used };
  const freed = { ...used, image_bytes: image.freed };
  for (const [inode, [stats]] of own) {
    if (stats === undefined) continue;
    const part = ofBases.has(inode) ? "base_snapshot_bytes" : "saved_guest_bytes";
    const known = [own, ofBases, ofPool].flatMap((links) => links?.get(inode) ?? []);
    used[part] += stats.blocks * BLOCK_BYTES;
    if (content.countUses(stats) <= known.length) freed[part] += stats.blocks * BLOCK_BYTES;
  }
  return withFreed ? { used, freed } : { used };
}

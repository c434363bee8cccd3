/**
 * Reads and writes `<data>/cluster.json`: the cluster of this node, and the key that its members
 * share. The file lies outside the catalog so that a lost catalog is noticed: a voter that has
 * forgotten its promises must not vote.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { AppError, isNoFile } from "../../../domain/index.ts";
import { START_STANDALONE, type Salvage } from "../../../gossip/index.ts";
import { removeDurably, replaceFile } from "../../../system/durable.ts";

const schema = z.looseObject({
  format: z.literal(1),
  /**
   * `member`: in a cluster. `entering`: admitted; the next start drops what the node replicated
   * while it was alone. `leaving`: the next start drops the cluster's data and the node's identity.
   * `surviving`: the node leaves or the others are gone, and it keeps the records.
   */
  state: z.enum(["member", "entering", "leaving", "surviving"]),
  cluster_id: z.string(),
  /** The 32 bytes of libp2p's pre-shared key in hex. */
  preshared_key: z.string().regex(/^[0-9a-f]{64}$/),
  /** Id of the catalog that belongs to this membership; blank until it is prepared. */
  catalog_id: z.string(),
  /** Set until the first configuration of a new cluster is in the catalog. */
  founding: z.boolean().optional(),
  /** Configuration entry from the admission, until it is in the catalog. */
  admission: z.unknown().optional(),
  /** While `surviving`: records of the other survivors, until they are in the catalog. */
  salvage: z.custom<Salvage>().optional(),
});
export type ClusterFile = z.infer<typeof schema>;

const NAME = "cluster.json";

/** @throws AppError config_invalid when the file exists but cannot be used */
export async function readClusterFile(dataDir: string): Promise<ClusterFile | undefined> {
  const path = join(dataDir, NAME);
  let text: string;
  try {
    text = await readFile(path, "utf8");
  } catch (cause) {
    if (isNoFile(cause)) return undefined;
    throw new AppError("config_invalid", `${path} cannot be read`, { cause });
  }
  try {
    return schema.parse(JSON.parse(text));
  } catch (cause) {
    throw new AppError(
      "config_invalid",
      `${path} is damaged: restore it, or move it out of the data folder: ${START_STANDALONE}`,
      { cause },
    );
  }
}

/**
 * Resolves when the file is durable. Only the daemon's user can read it, because it has the key.
 */
export async function writeClusterFile(dataDir: string, content: ClusterFile): Promise<void> {
  const text = `${JSON.stringify(content, null, 2)}\n`;
  await replaceFile(join(dataDir, NAME), text, { mode: 0o600, flush: "file-and-folder" });
}

/** The file of one node. The simulation supplies its own. */
export interface ClusterFileStore {
  read(): Promise<ClusterFile | undefined>;
  write(content: ClusterFile): Promise<void>;
  remove(): Promise<void>;
}

export const createClusterFileStore = (dataDir: string): ClusterFileStore => ({
  read: () => readClusterFile(dataDir),
  write: (content) => writeClusterFile(dataDir, content),
  remove: () => removeDurably(join(dataDir, NAME)),
});

/**
 * Gives this cluster its own folder of entries. Clusters that share a key never share a folder: the
 * record is not restored from backups, and is replaced on a node that has left its cluster, or is
 * a clone with another name.
 */
import { BUCKET_FOLDER_RECORD } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Records } from "../records/records.ts";

export interface OwnFolderDeps extends NodeDeps<"random" | "members"> {
  readonly records: Pick<Records, "get" | "update">;
}

const standaloneOwner = (nodeId: string): string => `node:${nodeId}`;

/** @throws AppError no_quorum, if the folder has yet to be chosen */
export async function findOwnFolder({ records, members, random }: OwnFolderDeps): Promise<string> {
  const config = members.config();
  const owner = config?.cluster_id ?? standaloneOwner(members.self);
  const known = records.get("bucket-folder", BUCKET_FOLDER_RECORD);
  if (known?.owner === owner) return known.id;
  const fresh = Buffer.from(random.bytes(8)).toString("hex");
  const written = await records.update("bucket-folder", BUCKET_FOLDER_RECORD, (current) => {
    if (current?.owner === owner) return undefined;
    // A node that founds a cluster keeps its folder, which its backups name.
    const founders = Object.keys(config?.members ?? {}).map(standaloneOwner);
    const id = current !== undefined && founders.includes(current.owner) ? current.id : fresh;
    return { id, owner };
  });
  return written?.id ?? fresh;
}

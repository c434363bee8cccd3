/**
 * Loads this node's membership from the disk and applies it to the catalog at the start. A node
 * that has joined or left a cluster begins without the data that it replicated before.
 */
import { join, resolve } from "node:path";
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import {
  AppError,
  CLUSTER,
  CONFIG_ID,
  FACT_KINDS,
  type Catalog,
  type Entry,
  type LocalWrite,
  type Random,
} from "../../../domain/index.ts";
import { removeDurably } from "../../../system/durable.ts";
import {
  START_STANDALONE,
  connectPeers,
  keepIdentity,
  openSigner,
  salvageOwn,
  type IdentityInput,
  type SharedPort,
  type Signer,
  type Transport,
} from "../../../gossip/index.ts";
import {
  openCatalog,
  type OpenedCatalog,
  type ReadAhead,
  findLockingProcess,
} from "../../../storage/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { createClusterFileStore, type ClusterFile, type ClusterFileStore } from "./cluster-file.ts";
import type { Config } from "../../host/config.ts";
import { forgetLeftBehind, leaveBehind } from "./left-behind.ts";

const IDENTITY = "identity.key";
const CATALOG_ID = "catalog-id";
/**
 * Row with the cluster that this node's key was created for, and the node's name there, until the
 * node is admitted.
 */
const KNOCKED_AT = "knocked-at";

export interface MembershipDeps extends NodeDeps<"clock" | "random" | "log"> {
  readonly config: Config;
  readonly catalogDir: string;
  readonly readAhead?: ReadAhead;
}

/** What a membership keeps on the host. The simulation supplies its own. */
export interface MembershipStorage<C extends Catalog> {
  readonly clusterFile: ClusterFileStore;
  openCatalog(forgetReplicated: boolean): Promise<C>;
  removeIdentity(): Promise<void>;
}

type LoadDeps = Pick<MembershipDeps, "config" | "log" | "random">;
type StoredMembership = Pick<
  Membership,
  "clusterFile" | "file" | "catalogId" | "wasEmptied" | "renewIdentity"
>;

export interface Membership {
  readonly clusterFile: ClusterFileStore;
  /** Undefined if this node is not in a cluster. */
  readonly file: ClusterFile | undefined;
  readonly catalogId: string;
  /** True if this start has dropped the replicated data, to get that of a cluster. */
  readonly wasEmptied: boolean;
  /** The key in hex; blank while the node is not in a cluster. */
  presharedKey(): string;
  /** Signs with this node's key, and creates it if necessary. @throws AppError identity_copied */
  signer(): Promise<Signer>;
  /**
   * Creates the identity for joining a cluster. It differs from the folder's previous identity, and
   * stays the same in each attempt, because the response to an earlier attempt may have been lost
   * after the admission.
   */
  renewIdentity(clusterId: string): Promise<void>;
  /** Starts libp2p with that key. @throws AppError config_invalid, identity_copied */
  connect(
    presharedKey: string,
    admitUnauthenticated: () => boolean,
    sharedPort?: SharedPort,
    options?: { isAnonymous: boolean },
  ): Promise<Transport>;
  /**
   * False while another daemon may run with this node's identity: the data folder comes from
   * elsewhere, and no member has confirmed yet that it is the only one.
   */
  isVerified(): boolean;
  /** Records that a member has confirmed it. */
  markVerified(): Promise<void>;
}

/**
 * Returns the catalog's id, which is created with it. cluster.json names the catalog that belongs
 * to it.
 */
async function ensureCatalogId(catalog: Catalog, random: Random): Promise<string> {
  const table = catalog.table("setting");
  const known = await table.get(CATALOG_ID);
  if (typeof known === "string") return known;
  const id = random.uuid();
  await table.put(CATALOG_ID, id);
  return id;
}

/** Reports whether this start drops the data that was replicated before. */
const isForgotten = (file: ClusterFile | undefined): boolean =>
  file?.state === "entering" || file?.state === "leaving";

/**
 * Handles a member that has lost its cluster.json, for example in a backup that left out files of
 * mode 0600: it continues alone. Drops nothing, because this node's data may exist nowhere else.
 * Returns undefined if the catalog is not that of a member.
 */
function inferExit(catalog: Catalog): ClusterFile | undefined {
  const config = catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value;
  if (config === undefined) return undefined;
  const { cluster_id } = config;
  const preshared_key = "0".repeat(64);
  return { format: 1, state: "surviving", cluster_id, preshared_key, catalog_id: "" };
}

const hasOthers = (catalog: Catalog): boolean =>
  Object.keys(catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value?.members ?? {}).length > 1;

async function openKept<C extends Catalog>(
  deps: LoadDeps,
  storage: MembershipStorage<C>,
): Promise<{ catalog: C; file: ClusterFile | undefined }> {
  const { log } = deps;
  const { clusterFile } = storage;
  const dataDir = deps.config.data_dir;
  const file = await clusterFile.read();
  const catalog = await storage.openCatalog(isForgotten(file));
  const exit = file === undefined ? inferExit(catalog) : undefined;
  if (exit === undefined) return { catalog, file };
  const name = deps.config.node_id;
  log.warn(
    `${dataDir} belonged to a cluster member, and its cluster.json is missing: this node starts alone, with ` +
      "all its records and snapshots",
    {
      cluster_id: exit.cluster_id,
      to_join_again:
        `on a member: templatecenter cluster remove ${name}, templatecenter cluster token; then ` +
        "here: templatecenter cluster join TOKEN",
    },
  );
  await catalog.close();
  // Marks the exit as unfinished, in case of a crash.
  await clusterFile.write(exit);
  return openKept(deps, storage);
}

/**
 * Keeps the records, which this node alone decides about from now on. Removes its promises as a
 * voter and the facts of other nodes. May be interrupted and called again.
 */
async function standAlone(catalog: Catalog, self: string, { salvage }: ClusterFile): Promise<void> {
  await catalog.merge([...(await salvageOwn(catalog)), ...(salvage?.entries ?? [])]);
  // This needs the configuration that is removed next.
  await catalog.merge([], { local: leaveBehind(catalog, salvage?.nodes ?? []) });
  const forgotten: LocalWrite[] = [];
  for (const table of ["register", "checkpoint"] as const) {
    for await (const [key] of catalog.table(table).range()) forgotten.push({ table, key });
  }
  const foreign = FACT_KINDS.flatMap((kind) =>
    [...catalog.list(kind)].filter(({ owner }) => owner !== self),
  );
  await catalog.purge([
    { owner: CLUSTER, kind: "cluster", id: CONFIG_ID },
    ...foreign.map(({ owner, kind, id }) => ({ owner, kind, id })),
  ]);
  // Flushes this write and all before it.
  await catalog.merge([], { local: forgotten });
}

/** Completes a founding that a crash has interrupted, or undoes it if no cluster exists yet. */
async function settleFounding(
  catalog: Catalog,
  clusterFile: ClusterFileStore,
  { founding: _founding, ...file }: ClusterFile,
): Promise<ClusterFile | undefined> {
  if (catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value === undefined) {
    await clusterFile.remove();
    return undefined;
  }
  await clusterFile.write(file);
  return file;
}

/**
 * Opens the catalog, and completes a join, a return or an exit that has caused this start.
 * @throws AppError identity_copied when cluster.json and the catalog do not belong together, and
 * errors of `openCatalog`
 */
export async function loadMembership<C extends Catalog>(
  deps: LoadDeps,
  storage: MembershipStorage<C>,
): Promise<{ catalog: C; stored: StoredMembership }> {
  const { config, random } = deps;
  const { clusterFile } = storage;
  const dataDir = config.data_dir;
  const { catalog, file: found } = await openKept(deps, storage);
  let file = found;
  try {
    if (file?.state === "leaving" || file?.state === "surviving") {
      if (file.state === "surviving") await standAlone(catalog, config.node_id, file);
      // If cluster.json is put back later, this node must not vote with its old identity.
      await catalog.table("setting").delete(CATALOG_ID);
      await storage.removeIdentity();
      await clusterFile.remove();
      file = undefined;
    }
    const catalogId = await ensureCatalogId(catalog, random);
    if (file?.state === "entering") {
      await catalog.merge([file.admission as Entry]);
      await catalog.table("setting").delete(KNOCKED_AT);
      await forgetLeftBehind(catalog);
      const { admission: _done, ...rest } = file;
      file = { ...rest, state: "member", catalog_id: catalogId };
      await clusterFile.write(file);
    } else if (file !== undefined && file.catalog_id !== catalogId) {
      throw new AppError(
        "identity_copied",
        `${dataDir}: the catalog is not the one that belongs to cluster.json, and a voter that has ` +
          "forgotten its promises must not vote: restore the catalog that belongs to " +
          `cluster.json, or move cluster.json out of the data folder: ${START_STANDALONE}`,
      );
    }
    if (file?.founding === true) file = await settleFounding(catalog, clusterFile, file);
    const stored: StoredMembership = {
      clusterFile,
      file,
      catalogId,
      wasEmptied: found?.state === "entering",
      async renewIdentity(clusterId) {
        const settings = catalog.table("setting");
        // A node that joins under another name, because its name was taken, is a different node.
        const entrance = `${clusterId} ${config.node_id}`;
        if ((await settings.get(KNOCKED_AT)) === entrance) return;
        await storage.removeIdentity();
        await settings.put(KNOCKED_AT, entrance);
      },
    };
    return { catalog, stored };
  } catch (error) {
    await catalog.close();
    throw error;
  }
}

type Home = Pick<IdentityInput, "hostMark" | "machine" | "folder" | "findDaemon">;

const sha256 = (text: string): string => createHash("sha256").update(text).digest("hex");

/**
 * Identifies the host and folder where this node runs, to distinguish a moved or copied data folder
 * from the original.
 */
async function readHome(dataDir: string): Promise<Home> {
  const id = (await readFile("/etc/machine-id", "utf8").catch(() => "")).trim();
  const folder = resolve(dataDir);
  return {
    hostMark: sha256(`${id}\0${folder}`),
    machine: id === "" ? "" : sha256(id),
    folder,
    async findDaemon(other) {
      const locker = await findLockingProcess(join(other, "catalog"));
      // The same folder may be visible at both paths.
      return locker === undefined || locker.pid === process.pid
        ? undefined
        : `process ${locker.pid}`;
    },
  };
}

/** Loads the membership from the data folder. @throws as `loadMembership` */
export async function openMembership(
  deps: MembershipDeps,
): Promise<{ catalog: OpenedCatalog; membership: Membership }> {
  const { config, log, clock, random, catalogDir: dir, readAhead } = deps;
  const dataDir = config.data_dir;
  const { catalog, stored } = await loadMembership(deps, {
    clusterFile: createClusterFileStore(dataDir),
    openCatalog: (forgetReplicated) =>
      openCatalog({ dir, log, clock, readAhead, forgetReplicated }),
    removeIdentity: () => removeDurably(join(dataDir, IDENTITY)),
  });
  const { file } = stored;
  let key = file?.preshared_key ?? "";
  let isVerified = true;
  let logged: string | undefined;
  const identity = async (): Promise<IdentityInput> => ({
    dataDir,
    nodeId: config.node_id,
    ...(await readHome(dataDir)),
    // Members know a key by its name. A node outside of a cluster may have been renamed since.
    mayRename: file === undefined,
    isStandalone: file === undefined || !hasOthers(catalog),
    onDoubt: () => (isVerified = false),
    log,
  });
  const membership: Membership = {
    ...stored,
    presharedKey: () => key,
    signer: async () => openSigner(await identity()),
    connect: async (presharedKey, admitUnauthenticated, sharedPort, options) => {
      key = presharedKey;
      const transport = await connectPeers({
        ...(await identity()),
        presharedKey,
        listen: [config.p2p_listen],
        announce: config.p2p_announce,
        admitUnauthenticated,
        sharedPort,
        ...options,
        log: log.child({ module: "p2p" }),
        clock,
        random,
      });
      const addresses = transport.addresses().join(", ");
      // A waiting node connects for each attempt to join.
      if (addresses !== logged) log.info("listening for members", { module: "p2p", addresses });
      logged = addresses;
      return transport;
    },
    isVerified: () => isVerified,
    async markVerified() {
      if (isVerified) return;
      isVerified = true;
      log.info("the data folder was moved; no other daemon uses this node's identity");
      await keepIdentity(await identity());
    },
  };
  return { catalog, membership };
}

/** Manages the node's key, which determines its peer id and signs its messages. */
import { chmod, open, readFile, rename, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { generateKeyPair, privateKeyFromProtobuf, privateKeyToProtobuf } from "@libp2p/crypto/keys";
import type { PrivateKey, PublicKey } from "@libp2p/interface";
import { peerIdFromPrivateKey, peerIdFromString } from "@libp2p/peer-id";
import { z } from "zod";
import { AppError, isNoFile, type Log } from "../../domain/index.ts";
import { ANOTHER_NODE, START_STANDALONE } from "../members/advice.ts";

const NAME = "identity.key";
const MODE = 0o600;

const schema = z.looseObject({
  version: z.literal(1),
  node_id: z.string(),
  /** Hash of the host and folder where the identity belongs. */
  host_mark: z.string(),
  key: z.string(),
  /** The same two values separately. Without them, only the hash tells where the file belongs. */
  machine: z.string().optional(),
  folder: z.string().optional(),
});
type Stored = z.infer<typeof schema>;

/** Location where a node runs. An identity from another location was moved or copied. */
export interface Home {
  readonly hostMark: string;
  /** Id of the host; blank if the host has none. */
  readonly machine?: string;
  /** Full path of the data folder. */
  readonly folder?: string;
}

export interface IdentityInput extends Home {
  readonly dataDir: string;
  readonly nodeId: string;
  /** True if no member could know about a second daemon with this identity. */
  readonly isStandalone?: boolean;
  /** True while no cluster knows the node by its name. */
  readonly mayRename?: boolean;
  /** Finds the daemon that uses another data folder of this host, or returns undefined. */
  readonly findDaemon?: (folder: string) => Promise<string | undefined>;
  /**
   * Called if the identity may still be in use at its previous location, which only members can
   * check.
   */
  readonly onDoubt?: () => void;
  readonly log?: Pick<Log, "info" | "warn">;
}

export const newIdentity = (): Promise<PrivateKey> => generateKeyPair("Ed25519");

/**
 * Opens the key in `<data>/identity.key`, or creates it. A folder that was moved keeps its
 * identity.
 * @throws AppError identity_copied when the key belongs to another node or to a running daemon;
 * config_invalid when it can't be read
 */
export async function openIdentity(input: IdentityInput): Promise<PrivateKey> {
  const path = join(input.dataDir, NAME);
  const stored = await readIdentity(path);
  if (stored === undefined) {
    const made = await newIdentity();
    await writeIdentity(path, input, Buffer.from(privateKeyToProtobuf(made)).toString("base64"));
    return made;
  }
  if (((await stat(path)).mode & 0o777) !== MODE) await chmod(path, MODE);
  let key;
  try {
    key = privateKeyFromProtobuf(Buffer.from(stored.key, "base64"));
  } catch (cause) {
    throw damaged(path, cause);
  }
  if (stored.node_id !== input.nodeId && input.mayRename !== true) {
    throw new AppError(
      "identity_copied",
      `${path} belongs to node ${stored.node_id}, but this node is ${input.nodeId}: start it with ` +
        `--node-id ${stored.node_id} if it is that node. ${ANOTHER_NODE}`,
    );
  }
  if (await isAtHome(path, stored, input)) {
    const isSame =
      stored.node_id === input.nodeId &&
      stored.host_mark === input.hostMark &&
      stored.folder === input.folder;
    if (!isSame) await writeIdentity(path, input, stored.key);
  }
  return key;
}

/** Stores that a member has confirmed that this is the only daemon with the identity. */
export async function keepIdentity(input: IdentityInput): Promise<void> {
  const path = join(input.dataDir, NAME);
  const stored = await readIdentity(path);
  if (stored !== undefined) await writeIdentity(path, input, stored.key);
}

/**
 * Reports whether this is certainly the only daemon with the identity.
 * @throws AppError identity_copied when another one runs on this host
 */
async function isAtHome(path: string, stored: Stored, input: IdentityInput): Promise<boolean> {
  if (stored.host_mark === input.hostMark) return true;
  const { folder = "", machine = "" } = stored;
  const daemon = await findDuplicateDaemon(stored, input);
  if (daemon !== undefined) {
    throw new AppError(
      "identity_copied",
      `${path} is a copy: ${daemon} runs with it in ${folder}, and two nodes must not have one ` +
        `identity. To use this folder instead, stop that daemon first. ${ANOTHER_NODE}`,
    );
  }
  const isSameHost = machine !== "" && machine === input.machine;
  const fields = { from: folder === "" ? "not known" : folder, to: input.folder ?? input.dataDir };
  if (isSameHost || input.isStandalone === true) {
    input.log?.info("this node's data folder was moved; it continues as the same node", fields);
    return true;
  }
  input.log?.warn(
    "this node's data folder comes from another host: it neither votes nor changes anything until a " +
      "member has confirmed that no other daemon runs with its identity",
    fields,
  );
  input.onDoubt?.();
  return false;
}

/**
 * Returns the daemon in the folder where the identity belonged, if it still has the same identity.
 */
async function findDuplicateDaemon(
  { folder = "", key }: Stored,
  { findDaemon }: IdentityInput,
): Promise<string | undefined> {
  if (folder === "") return undefined;
  const other = await readIdentity(join(folder, NAME)).catch(() => undefined);
  return other?.key === key ? findDaemon?.(folder) : undefined;
}

const damaged = (path: string, cause: unknown): AppError =>
  new AppError(
    "config_invalid",
    `${path} is damaged: restore it, or move it and cluster.json out of the data folder: ` +
      START_STANDALONE,
    { cause },
  );

/** @throws AppError config_invalid */
async function readIdentity(path: string): Promise<Stored | undefined> {
  const text = await readFile(path, "utf8").catch((error: unknown) => {
    if (isNoFile(error)) return undefined;
    throw new AppError("config_invalid", `${path} cannot be read`, { cause: error });
  });
  if (text === undefined) return undefined;
  try {
    return schema.parse(JSON.parse(text));
  } catch (cause) {
    throw damaged(path, cause);
  }
}

async function writeIdentity(path: string, input: IdentityInput, key: string): Promise<void> {
  const { nodeId: node_id, hostMark: host_mark, machine, folder } = input;
  const content = { version: 1, node_id, host_mark, machine, folder, key };
  const file = await open(`${path}.new`, "w", MODE);
  try {
    await file.writeFile(`${JSON.stringify(content, null, 2)}\n`);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(`${path}.new`, path);
  // The other members know the node by this key, so a power cut must not take the file's name.
  const parent = await open(dirname(path));
  await parent.sync().finally(() => parent.close());
}

export const toPeerId = (key: PrivateKey): string => peerIdFromPrivateKey(key).toString();

/** Extracts the public key from a peer id. Returns undefined if it has no Ed25519 key. */
export function parsePublicKey(peerId: string): PublicKey | undefined {
  try {
    const peer = peerIdFromString(peerId);
    return peer.type === "Ed25519" && peer.toString() === peerId ? peer.publicKey : undefined;
  } catch {
    return undefined;
  }
}

/** Gives QEMU a root file system: a file, or what the disk server reads on demand. */
import { digestToHex } from "../../../domain/index.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { ROOTFS_NODE, toDriveNode } from "./block-nodes.ts";

/** The preloaded library answers a connection to this path: see native/host/open-shim/disk.c. */
const DISK_ADDRESS = "/dev/null/disk";
/** After this time without a server, reads would fail. */
const RECONNECT_SECONDS = 10 * 365 * 24 * 3_600;
/** Lets QEMU try again when the server is killed during their first handshake. */
const OPEN_SECONDS = 60;

export interface RootfsFile {
  readonly path: string;
  /** The artifact's digest, if the file is not there and the disk server gives its content. */
  readonly onDemand?: string | undefined;
}

/** If it is neither a file nor on demand, QEMU's start says so. */
export const toRootfsFile = async (path: string): Promise<RootfsFile> => ({
  path,
  onDemand: (await findRootfs(path).catch(() => undefined))?.onDemand,
});

/** A node of its own, which stays when the layers above it are replaced. */
export function toRootfsNode({ path, onDemand: digest }: RootfsFile): object {
  if (digest === undefined)
    return toDriveNode(ROOTFS_NODE, { files: [{ path, kind: "raw" }] }, null, false);
  return {
    driver: "nbd",
    "node-name": ROOTFS_NODE,
    "read-only": true,
    server: { type: "unix", path: DISK_ADDRESS },
    export: digestToHex(digest),
    "reconnect-delay": RECONNECT_SECONDS,
    "open-timeout": OPEN_SECONDS,
  };
}

/** QEMU's side of a root file system that the disk server gives it. */
import { digestToHex } from "../../../domain/index.ts";

/** The preloaded library answers a connection to this path: see native/host/open-shim/disk.c. */
const DISK_ADDRESS = "/dev/null/disk";
/** After this time without a server, reads would fail. */
const RECONNECT_SECONDS = 10 * 365 * 24 * 3_600;
/** Lets QEMU try again when the server is killed during their first handshake. */
const OPEN_SECONDS = 60;

export const ON_DEMAND_NODE = "rootfs";

type Disk = { readonly below: readonly { readonly onDemand?: string }[] };

/** The digest of the VM's root file system, if that is read on demand. */
export const findOnDemand = ({ below }: Disk): string | undefined => below.at(-1)?.onDemand;

/** A node of its own, because QEMU would pass an overlay's name for its backing file to NBD. */
export function onDemandArguments(vm: Disk): string[] {
  const digest = findOnDemand(vm);
  if (digest === undefined) return [];
  const node = {
    driver: "nbd",
    "node-name": ON_DEMAND_NODE,
    "read-only": true,
    server: { type: "unix", path: DISK_ADDRESS },
    export: digestToHex(digest),
    "reconnect-delay": RECONNECT_SECONDS,
    "open-timeout": OPEN_SECONDS,
  };
  return ["-blockdev", JSON.stringify(node)];
}

/** Should a read fail nevertheless, the guest stands still and does not see the error. */
export const errorPolicy = (vm: Disk): string =>
  findOnDemand(vm) === undefined ? "" : ",rerror=stop,werror=stop";

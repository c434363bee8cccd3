/** Connects to the sockets in the folders of VMs. */
import { open } from "node:fs/promises";
import { connect } from "node:net";
import { basename, dirname } from "node:path";
import type { Duplex } from "node:stream";

/**
 * Connects to a Unix socket. Socket paths are limited to 108 bytes, so the path goes through a
 * descriptor of the socket's folder. The connection may be closed by the time the caller gets it.
 */
export async function connectUnix(path: string): Promise<Duplex> {
  const folder = await open(dirname(path));
  try {
    return await new Promise((resolve, reject) => {
      const socket = connect({ path: `/proc/self/fd/${folder.fd}/${basename(path)}` });
      socket.once("connect", () => resolve(socket));
      // The listener stays, because an error without one ends the daemon.
      socket.on("error", reject);
    });
  } finally {
    await folder.close();
  }
}

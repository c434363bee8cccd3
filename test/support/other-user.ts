/** Connections that another user of this host has opened. Needs root and busybox. */
import { spawn } from "node:child_process";
import { Duplex } from "node:stream";

/** The user nobody, and that user's only group. */
export const NOBODY = 65_534;

export function connectAs(uid: number, url: string): Duplex {
  const { hostname, port } = new URL(url);
  const { stdin, stdout } = spawn("/bin/busybox", ["nc", hostname, port], {
    uid,
    gid: uid,
    stdio: ["pipe", "pipe", "ignore"],
  });
  // Unlike a socket, this stream reports an error when it is closed before its end.
  return Duplex.from({ readable: stdout, writable: stdin }).on("error", () => undefined);
}

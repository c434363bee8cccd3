/** Connections that another user of this host has opened. Needs root and busybox. */
import { spawn } from "node:child_process";
import { Duplex } from "node:stream";

/** The user nobody, and that user's only group. */
export const NOBODY = 65_534;

export function connectAs(uid: number, url: string): Duplex {
  const { hostname, port } = new URL(url);
  const child = spawn("/bin/busybox", ["nc", hostname, port], {
    uid,
    gid: uid,
    stdio: ["pipe", "pipe", "ignore"],
  });
  // Unlike with `Duplex.from`, the end of one direction does not abort the other.
  const connection = new Duplex({
    read: () => undefined,
    write: (bytes: Buffer, _encoding, done) => void child.stdin.write(bytes, () => done()),
    destroy(error, done) {
      child.kill();
      done(error);
    },
  });
  child.stdin.on("error", () => undefined);
  child.stdout.on("data", (bytes) => connection.push(bytes));
  child.stdout.on("end", () => connection.push(null));
  return connection;
}

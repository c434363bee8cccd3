/**
 * What the daemon and the disk server share: the files in the server's folder, and the messages on
 * its socket, one line of JSON each. A daemon only talks to a server of its own version.
 */
import { createInterface } from "node:readline";
import type { Duplex } from "node:stream";
import type { StartReads } from "../../domain/index.ts";

export const SERVER_FILES = {
  socket: "control.sock",
  log: "errors.log",
  /** Has an empty file for each VM that is served, named by `formatGuest`. */
  guests: "guests",
} as const;

/** The socket in a VM's folder at which its QEMU accepts the server's connection. */
export const DISK_SOCKET = "disk.sock";

export interface ServedGuest {
  readonly pid: number;
  readonly startTicks: string;
  readonly digest: string;
}

export const formatGuest = ({ pid, startTicks, digest }: ServedGuest): string =>
  `${pid}.${startTicks}.${digest.slice("sha256:".length)}`;

export function parseGuest(name: string): ServedGuest | undefined {
  const [, pid, startTicks, hex] = /^(\d+)\.(\d+)\.([0-9a-f]{64})$/.exec(name) ?? [];
  if (startTicks === undefined || hex === undefined) return undefined;
  return { pid: Number(pid), startTicks, digest: `sha256:${hex}` };
}

export type ToServer =
  /** A VM has just been started, and has its file in `guests`. */
  | { readonly kind: "attach"; readonly guest: string }
  /** Responds to a `need`. The server checks for itself which chunks are there. */
  | { readonly kind: "supplied"; readonly digest: string; readonly indexes: readonly number[] }
  /** `expectsGuests` keeps a server without guests running. */
  | { readonly kind: "ping"; readonly expectsGuests: boolean };

export type FromServer =
  /** The first message. `identity` is the server's argument: version and folder. */
  | { readonly kind: "hello"; readonly identity: string }
  | {
      readonly kind: "need";
      readonly digest: string;
      readonly indexes: readonly number[];
      readonly damaged: readonly number[];
    }
  /** The last guest of the artifact has ended. */
  | { readonly kind: "unused"; readonly digest: string }
  /** A new guest has made its first read. */
  | { readonly kind: "reading"; readonly digest: string }
  /** Sent again when the guest has read further chunks. */
  | ({ readonly kind: "started" } & StartReads)
  /** All guests that have waited long for a read. Sent when they change. */
  | { readonly kind: "waiting"; readonly guests: readonly ServedGuest[] }
  | { readonly kind: "problem"; readonly pid: number; readonly text: string }
  | { readonly kind: "pong" };

/** A line that is cut off, because its sender was killed, closes the connection. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the ends differ
export function openChannel<In, Out>(socket: Duplex, listener: (message: In) => void) {
  socket.on("error", () => undefined);
  const lines = createInterface({ input: socket });
  lines.on("error", () => undefined);
  lines.on("line", (line) => {
    let message: In;
    try {
      message = JSON.parse(line) as In;
    } catch {
      return void socket.destroy();
    }
    listener(message);
  });
  return (message: Out): void => void socket.write(`${JSON.stringify(message)}\n`);
}

/**
 * Decides whether a connection over TCP comes from a user of this host who may also open the
 * daemon's Unix socket. A daemon without tokens admits nobody else.
 */
import { realpath, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { execa } from "execa";
import { errorText, type Clock, type Log } from "../../../domain/index.ts";
import { findConnectionOwner, type ConnectionEnds } from "../../../system/connection-owner.ts";

/** A change of a user's groups takes effect after this time. */
const DECISION_KEPT_MS = 5_000;
/** The host's user database may be a server. */
const LOOKUP_MS = 5_000;
const [WRITE, SEARCH] = [0o2, 0o1];

interface User {
  readonly uid: number;
  readonly groups: readonly number[];
}

/** A user whom the host's database does not know has no groups. */
async function readUser(uid: number): Promise<User> {
  const { stdout } = await execa("id", ["-G", String(uid)], { reject: false, timeout: LOOKUP_MS });
  return { uid, groups: (stdout.match(/\d+/g) ?? []).map(Number) };
}

async function hasPermission(user: User, path: string, permission: number): Promise<boolean> {
  const { uid, gid, mode } = await stat(path);
  const shift = uid === user.uid ? 6 : user.groups.includes(gid) ? 3 : 0;
  return ((mode >> shift) & permission) !== 0;
}

async function mayOpen(user: User, socketPath: string): Promise<boolean> {
  let path = await realpath(socketPath);
  if (!(await hasPermission(user, path, WRITE))) return false;
  while (path !== "/") {
    path = dirname(path);
    if (!(await hasPermission(user, path, SEARCH))) return false;
  }
  return true;
}

/** Returns a promise, which never rejects, only while a user's groups are being read. */
export type CheckSocketUser = (connection: ConnectionEnds) => boolean | Promise<boolean>;

export function createSocketUserCheck(deps: {
  readonly socketPath?: string;
  readonly clock: Clock;
  readonly log: Log;
}): CheckSocketUser {
  const { socketPath, clock, log } = deps;
  const admitted = new WeakSet<ConnectionEnds>();
  const decisions = new Map<number, Promise<boolean>>();

  const decide = (uid: number, path: string): Promise<boolean> => {
    const known = decisions.get(uid);
    if (known !== undefined) return known;
    const decision = readUser(uid)
      .then((user) => mayOpen(user, path))
      .catch((error: unknown) => {
        log.warn("a user's access to the socket is unknown", { uid, reason: errorText(error) });
        return false;
      });
    decisions.set(uid, decision);
    clock.after(DECISION_KEPT_MS, () => decisions.delete(uid));
    return decision;
  };

  return (connection) => {
    if (admitted.has(connection)) return true;
    const uid = findConnectionOwner(connection);
    if (uid === 0 || uid === process.geteuid?.()) {
      admitted.add(connection);
      return true;
    }
    return uid !== undefined && socketPath !== undefined && decide(uid, socketPath);
  };
}

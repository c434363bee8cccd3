/**
 * The owners and modes that a guest sees. A client that is not root cannot give files away, so for
 * a container it keeps the files, and records their owner in an extended attribute.
 */
import {
  type BigIntStats,
  chmodSync,
  chownSync,
  constants,
  mkdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
} from "node:fs";
import { constants as system } from "node:os";
import { dirname, join } from "node:path";
import { trySystem } from "../../system/system-calls.ts";
import { toBirth, toPath, toSystemPath } from "./folder-tree.ts";
import { type Ownership, hasCode, packText } from "./fuse-messages.ts";
import { callSystem } from "./system-calls.ts";

/** Its value is UID:GID:MODE, with an octal mode. */
const ATTRIBUTE = packText("user.templatecenter.owner");
const value = Buffer.alloc(32);
const MODE_BITS = 0o7777;
export const SET_GROUP_ID = 0o2000;
/** The guest's programs must not become programs that run as the client's user. */
export const SET_ID_BITS = 0o6000;

const takesAttributes = (stats: BigIntStats): boolean => stats.isFile() || stats.isDirectory();
/** The client needs these rights for the guest's root, and to read the record. */
const withOwnRights = (stats: BigIntStats, mode: number): number =>
  mode | (stats.isDirectory() ? constants.S_IRWXU : constants.S_IRUSR);

export class FileOwners {
  readonly #uid = process.geteuid?.();
  readonly #folder: string | undefined;

  /**
   * @param folder turns records on. It holds those of files that take no extended attributes, such
   * as links.
   */
  constructor(folder?: string) {
    this.#folder = this.#uid === 0 ? undefined : folder;
  }

  get canGiveAway(): boolean {
    return this.#uid === 0 || this.#folder !== undefined;
  }

  /** Takes the file's descriptor, or that of its folder with its name. */
  read(stats: BigIntStats, fd: number, name?: string): Ownership {
    const real = { uid: Number(stats.uid), gid: Number(stats.gid), mode: Number(stats.mode) };
    if (!this.#isRecorded(stats)) return real;
    const [, uid, gid, bits] = /^(\d+):(\d+):([0-7]{1,4})$/.exec(this.#load(stats, fd, name)) ?? [];
    if (bits === undefined) return real;
    const mode = (real.mode & ~MODE_BITS) | parseInt(bits, 8);
    // A later chmod on the host wins.
    return {
      uid: Number(uid),
      gid: Number(gid),
      mode: withOwnRights(stats, mode) === real.mode ? mode : real.mode,
    };
  }

  change(stats: BigIntStats, fd: number, wanted: Partial<Ownership>): void {
    const before = this.read(stats, fd);
    const { uid = before.uid, gid = before.gid } = wanted;
    const mode =
      (wanted.mode ?? before.mode) & MODE_BITS & (stats.isDirectory() ? ~0 : ~SET_ID_BITS);
    if (!this.#isRecorded(stats)) {
      if ((wanted.uid ?? wanted.gid) !== undefined)
        chownSync(toPath(fd), wanted.uid ?? -1, wanted.gid ?? -1);
      if (wanted.mode !== undefined && !stats.isSymbolicLink()) chmodSync(toPath(fd), mode);
      return;
    }
    const realMode = withOwnRights(stats, mode);
    const isReal = uid === this.#uid && gid === Number(stats.gid) && mode === realMode;
    this.#store(stats, fd, isReal ? undefined : `${uid}:${gid}:${mode.toString(8)}`);
    if (!stats.isSymbolicLink()) chmodSync(toPath(fd), realMode);
  }

  /** Repeats refused work on the user's own file with all rights: the guest has checked its user. */
  withAccess<T>(stats: BigIntStats, fd: number, work: () => T): T {
    try {
      return work();
    } catch (error) {
      if (!hasCode(error, "EACCES") || !this.#isRecorded(stats)) throw error;
    }
    const mode = Number(stats.mode) & MODE_BITS & (stats.isDirectory() ? ~0 : ~SET_ID_BITS);
    chmodSync(toPath(fd), withOwnRights(stats, mode) | constants.S_IWUSR);
    try {
      return work();
    } finally {
      chmodSync(toPath(fd), mode);
    }
  }

  /** Takes the attributes that a file had before a name of it was removed. */
  noteRemoval(stats: BigIntStats | undefined): void {
    if (stats && this.#isRecorded(stats) && (stats.nlink === 1n || stats.isDirectory()))
      rmSync(this.#toRecordPath(stats), { force: true });
  }

  #isRecorded = (stats: BigIntStats): boolean =>
    this.#folder !== undefined && Number(stats.uid) === this.#uid;

  /** A device's number may change at a reboot, so it only stands in for a missing birth. */
  #toRecordPath = (stats: BigIntStats): string =>
    join(this.#folder ?? "", `${stats.ino}-${toBirth(stats) || stats.dev}`);

  #load(stats: BigIntStats, fd: number, name?: string): string {
    if (takesAttributes(stats)) {
      const call = name === undefined ? "getxattr" : "lgetxattr";
      const length = trySystem(call, toSystemPath(fd, name), ATTRIBUTE, value, value.length);
      if (length !== undefined && length !== -system.errno.ENOTSUP)
        return value.toString("latin1", 0, Math.max(0, length));
    }
    try {
      return readlinkSync(this.#toRecordPath(stats));
    } catch {
      return "";
    }
  }

  #store(stats: BigIntStats, fd: number, text: string | undefined): void {
    try {
      if (takesAttributes(stats)) {
        this.withAccess(stats, fd, () =>
          text === undefined
            ? callSystem("removexattr", toSystemPath(fd), ATTRIBUTE)
            : callSystem("setxattr", toSystemPath(fd), ATTRIBUTE, packText(text), text.length, 0),
        );
        return;
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).errno === -system.errno.ENODATA) return;
      if (!hasCode(error, "ENOTSUP", "ENOSYS")) throw error;
    }
    const path = this.#toRecordPath(stats);
    if (text === undefined) return rmSync(path, { force: true });
    mkdirSync(dirname(path), { recursive: true });
    // A short link takes no block of the disk.
    symlinkSync(text, `${path}.${process.pid}`);
    renameSync(`${path}.${process.pid}`, path);
  }
}

/** Gives a worker the main thread's services in the forms that the driver's code uses. */
import { errorText, type FileIdentity, type Log, type LogFields } from "../../../domain/index.ts";
import type { ContentChange } from "../../../storage/index.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import type { DiskMacs } from "../../disk/layer-macs.ts";
import type { DiskContent } from "../../disk/layered-disks.ts";
import { ThreadUsers, type SharedLocks } from "../../disk/shared-locks.ts";
import type { NodeServices } from "./node-services.ts";
import { UserCounts } from "./user-counts.ts";

type Services = Remote<NodeServices>;

export function createRemoteLog(services: Services, bindings: LogFields = {}): Log {
  const writeAt =
    (level: Exclude<keyof Log, "child">) =>
    (message: string, fields: LogFields = {}): void => {
      try {
        services.log.notify(level, message, { ...bindings, ...fields });
      } catch (error) {
        services.log.notify(level, message, { ...bindings, lost_fields: errorText(error) });
      }
    };
  return {
    debug: writeAt("debug"),
    info: writeAt("info"),
    warn: writeAt("warn"),
    error: writeAt("error"),
    child: (fields) => createRemoteLog(services, { ...bindings, ...fields }),
  };
}

export const createRemoteMacs = (services: Services, dir: string): DiskMacs => ({
  dir,
  request: (layer, computed) => services.requestMacs.notify(layer, computed),
});

export class RemoteLocks implements SharedLocks {
  /** For the main thread's questions. */
  readonly ownUsers = new ThreadUsers();
  readonly #locks: Services["locks"];
  #counts = new UserCounts();

  constructor({ locks }: Services) {
    this.#locks = locks;
  }

  /** Must precede the first use. */
  shareCounts(memory: SharedArrayBuffer): void {
    this.#counts = new UserCounts(memory);
  }

  async run<T>(key: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    // The result stays in this thread, and an error keeps its class.
    let result: Promise<T> | undefined;
    const hold = async (): Promise<void> => {
      result = (async () => work())();
      await result.catch(() => undefined);
    };
    await this.#locks.run(key, hold, signal);
    return result as Promise<T>;
  }

  use(key: string): () => void {
    this.#counts.add(key, 1);
    return this.ownUsers.use(key, () => this.#counts.add(key, -1));
  }

  isUsed = (key: string): Promise<boolean> => this.#locks.isUsed(key);
  awaitUsers = (key: string): Promise<void> => this.#locks.awaitUsers(key);
}

/** A change of the store arrives before the response to the call that has caused it. */
export class RemoteContent implements DiskContent {
  readonly #store: Services["content"];
  /** The store's links to each file, by `DEV:INO`. */
  readonly #links = new Map<string, number>();
  readonly #suspects = new Set<string>();

  constructor({ content }: Services) {
    this.#store = content;
  }

  apply(changes: readonly ContentChange[]): void {
    for (const change of changes) {
      if ("digest" in change) this.#suspects[change.isSuspect ? "add" : "delete"](change.digest);
      else if (change.entries > 0) this.#links.set(change.inode, change.entries);
      else this.#links.delete(change.inode);
    }
  }

  add: DiskContent["add"] = ({ path, digest, chunkBytes }) =>
    this.#store.add({ path, digest, chunkBytes });
  drop: DiskContent["drop"] = (digest) => this.#store.drop(digest);
  find: DiskContent["find"] = (digest) => this.#store.find(digest);
  findByIdentity: DiskContent["findByIdentity"] = ({ dev, ino, nlink }) =>
    this.#store.findByIdentity({ dev, ino, nlink });
  countUses = ({ dev, ino, nlink }: FileIdentity): number =>
    nlink - (this.#links.get(`${dev}:${ino}`) ?? 0);
  noteRelease = (): void => this.#store.noteRelease.notify();
  isSuspect = (digest: string): boolean => this.#suspects.has(digest);

  setSuspect(digest: string, isSuspect: boolean): void {
    this.apply([{ digest, isSuspect }]);
    this.#store.setSuspect.notify(digest, isSuspect);
  }
}

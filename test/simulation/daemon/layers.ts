/** Lets simulated snapshots travel as layers, through a content store over the simulated host. */
import { AppError, type ContentStore, type DriverLayers } from "../../../src/domain/index.ts";
import type { Machine } from "./machine.ts";

const CONTENT = "/content/";

/** The store has copies in place of links, and collects nothing. */
export function simContent({ moveFiles }: Machine): ContentStore {
  const toFile = (digest: string) => ({ path: CONTENT + digest, digest });
  const ignore = () => undefined;
  return {
    find: (digest) => (moveFiles.has(CONTENT + digest) ? toFile(digest) : undefined),
    async add({ path, digest }) {
      const text = moveFiles.get(path);
      if (text !== undefined) moveFiles.set(CONTENT + digest, text);
    },
    drop: async (digest) => void moveFiles.delete(CONTENT + digest),
    list: () => [],
    collect: async () => 0,
    findByIdentity: ignore,
    countUses: () => 1,
    noteRelease: ignore,
    onRelease: () => ignore,
    setSuspect: ignore,
    isSuspect: () => false,
    onSuspect: () => ignore,
  };
}

export const simLayers = (machine: Machine): DriverLayers => ({
  onChange: () => undefined,
  onDamage: () => undefined,
  compact: async () => false,
  listLinks: () => ReadableStream.from([]).values(),
  findWarning: () => undefined,
  async exportSnapshot({ dir }) {
    await machine.takes(5, 50).catch((cause: unknown) => {
      throw new AppError("snapshot_not_found", `${dir} cannot be read`, { cause });
    });
    const snapshot = machine.dirs.get(dir);
    if (snapshot === undefined) throw new AppError("snapshot_not_found");
    const { templateId, snapshotId, versions } = snapshot;
    const path = `/layers${dir}`;
    machine.moveFiles.set(path, JSON.stringify([templateId, snapshotId, versions]));
    return { description: {}, files: [{ name: "memory", path, series: "pack" }] };
  },
});

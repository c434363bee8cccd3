/** Lets the requests that free space work on full disks, in every API and on the page. */
import type { Services } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskRpc } from "../disk/disk-rpc.ts";

interface RoomDeps extends NodeDeps<"nodes" | "isUp"> {
  readonly diskRpc: Pick<DiskRpc, "makeRoom" | "returnRoom">;
}

/** A member that hangs must not delay ordinary deletions for long. It goes on by itself. */
const WAIT_MS = { usual: 1_000, full: 15_000 };

/**
 * Asks all members: a full member can neither vote on a deletion nor publish that it is full.
 * @returns the members that were full
 */
async function makeRoom({ nodes, isUp, diskRpc }: RoomDeps): Promise<string[]> {
  const full = (await diskRpc.makeRoom(nodes.self)) ? [nodes.self] : [];
  const timeoutMs = full.length > 0 ? WAIT_MS.full : WAIT_MS.usual;
  const others = nodes.all().filter(({ node_id }) => node_id !== nodes.self && isUp(node_id));
  await Promise.allSettled(
    others.map(async ({ node_id }) => {
      if (await diskRpc.makeRoom(node_id, { timeoutMs })) full.push(node_id);
    }),
  );
  return full;
}

/** Deletions of sandboxes, networks and uploads need no write, and are left as they are. */
export function withRoomForDeletions(services: Services, deps: RoomDeps): Services {
  const { templates, snapshots, volumes, projects, artifacts, retention, pruning } = services;
  const returnRoom = (full: string[]) =>
    Promise.allSettled(full.map((id) => deps.diskRpc.returnRoom(id)));
  /** A successful deletion keeps the room for a while, because its files go in the background. */
  const withRoom = async <T>(work: () => Promise<T>): Promise<T> => {
    const full = await makeRoom(deps);
    return work().catch(async (error: unknown) => {
      await returnRoom(full);
      throw error;
    });
  };
  /** A collection may free nothing, and must not use up the room of the next deletion. */
  const collect = async <T>(work: () => Promise<T>, { dryRun = false } = {}): Promise<T> => {
    const full = dryRun ? [] : await makeRoom(deps);
    return work().finally(() => returnRoom(full));
  };
  return {
    ...services,
    templates: {
      ...templates,
      delete: (...call) => withRoom(() => templates.delete(...call)),
      removeImage: (...call) => withRoom(() => templates.removeImage(...call)),
    },
    snapshots: { ...snapshots, delete: (...call) => withRoom(() => snapshots.delete(...call)) },
    volumes: {
      ...volumes,
      delete: (...call) => withRoom(() => volumes.delete(...call)),
      deleteSnapshot: (...call) => withRoom(() => volumes.deleteSnapshot(...call)),
    },
    projects: { ...projects, delete: (...call) => withRoom(() => projects.delete(...call)) },
    artifacts: {
      ...artifacts,
      collectGarbage: (...call) => collect(() => artifacts.collectGarbage(...call), call[0]),
    },
    retention: { apply: (...call) => collect(() => retention.apply(...call), call[0]) },
    pruning: { ...pruning, prune: (...call) => collect(() => pruning.prune(...call)) },
  };
}

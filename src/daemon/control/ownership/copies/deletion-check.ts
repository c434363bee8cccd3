/** Keeps a node that has just started from running sandboxes that were deleted in its absence. */
import type { SandboxInfo } from "../../../../domain/index.ts";
import { sandboxRecordId } from "../moves/move-subject.ts";
import type { CopyDeps } from "./deps.ts";

/** Sandboxes must also run while no other member can be reached. */
const MAX_WAIT_MS = { usual: 10_000, rejoining: 60_000 };
const POLL_MS = 100;

/** Returns a wait for the other members' changes, and a check that begins with that wait. */
export function createDeletionCheck(deps: CopyDeps) {
  const { clock, inventory, closing: signal } = deps;
  const { members, replication, warnings } = deps.cluster;
  const isRejoining = () =>
    !members.has(members.self) || warnings.list().some(({ code }) => code === "node_removed");
  const hasCompared = () => replication.peers().some(({ comparedAt }) => comparedAt > 0);
  const awaitChanges = async (): Promise<void> => {
    const beganMs = clock.monotonic();
    let limitMs = MAX_WAIT_MS.usual;
    while (members.others().length > 0 && clock.monotonic() - beganMs < limitMs) {
      if (isRejoining()) limitMs = MAX_WAIT_MS.rejoining;
      // The first member to respond may have been absent too.
      else if (hasCompared()) return deps.catchUp();
      await clock.sleep(POLL_MS, { signal });
    }
  };
  let informed: Promise<void> | undefined;
  const awaitOnce = () => (informed ??= awaitChanges());
  const wasDeleted = async (info: SandboxInfo): Promise<boolean> => {
    await awaitOnce();
    return inventory.saved.get(sandboxRecordId(info))?.deleted_by !== undefined;
  };
  return { awaitChanges: awaitOnce, wasDeleted };
}

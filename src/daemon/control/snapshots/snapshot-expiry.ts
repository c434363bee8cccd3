/** Lets a client keep a snapshot that would expire, without starting a sandbox from it. */
import { AppError, timestampNow, withoutFields } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

/**
 * Retention counts from a record's last change.
 * @throws AppError snapshot_not_found, snapshot_deleting, no_quorum
 */
export async function renewSnapshot(
  { records, clock }: NodeDeps<"records" | "clock">,
  id: string,
): Promise<void> {
  await records.update("template", id, (snapshot) => {
    if (snapshot?.kind !== "snapshot")
      throw new AppError("snapshot_not_found", `snapshot ${JSON.stringify(id)} not found`);
    if (snapshot.status === "DELETING")
      throw new AppError("snapshot_deleting", `${id} is being deleted`);
    if (snapshot.expire_after_s === undefined) return undefined;
    return { ...withoutFields(snapshot, "retention_notice"), updated_at: timestampNow(clock) };
  });
}

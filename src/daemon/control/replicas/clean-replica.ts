import { isAppError } from "../../../domain/index.ts";
import type { Facts } from "../records/records.ts";

/**
 * Removes this node's replica. Publishes the removal first, so that no sandbox is sent to files
 * that are about to go. If a sandbox has started meanwhile, the files stay and are checked again
 * later.
 */
export async function cleanReplica(
  deps: { readonly facts: Facts; readonly inUse: (templateId: string) => boolean },
  templateId: string,
  drop: () => Promise<void>,
): Promise<void> {
  const { facts, inUse } = deps;
  const before = facts.get("replica", templateId);
  const cleaning = { status: "FAILED", phase: "CLEANING", cleanup_required: true } as const;
  const update = facts.update("replica", templateId, (now) => ({ ...now, ...cleaning }));
  await update.catch((error: unknown) => {
    // On a full disk the change can't be published, and this removal is what frees space.
    if (!isAppError(error, "catalog_degraded")) throw error;
  });
  if (inUse(templateId)) await facts.put("replica", templateId, before);
  else await drop();
}

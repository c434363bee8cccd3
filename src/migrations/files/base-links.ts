import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { DataFolder } from "../migration.ts";

/** 0.2.0 kept further links to base memory there. Sandboxes and checkpoints have their own. */
export async function removeBaseLinks({ dataDir, log }: DataFolder): Promise<void> {
  const path = join(dataDir, "bases");
  // The folder only takes space, which is no reason to refuse a start.
  await rm(path, { recursive: true, force: true }).catch((err: unknown) => {
    log.warn("an unused folder could not be removed", { path, err });
  });
}

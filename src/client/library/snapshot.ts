/** The calls on a snapshot. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { Snapshot } from "./types.ts";
import { NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";

export function toSnapshot(client: Client, id: string): Snapshot {
  const params = { id };
  const snapshot: Snapshot = {
    id,
    info: () => client.call("GET /v1/snapshots/{id}", { params }),
    async delete() {
      await client
        .call("DELETE /v1/snapshots/{id}", { params, silenceMs: 0 })
        .catch((error: unknown) => {
          // A request that was cut off is repeated, and may have succeeded.
          if (!isAppError(error, "snapshot_not_found")) throw error;
        });
    },
  };
  return withOptionChecks("snapshot", snapshot, { info: NO_OPTIONS, delete: NO_OPTIONS });
}

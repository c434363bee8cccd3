/**
 * Finds the snapshot of a guest that was booted with the same files and settings. Templates made
 * from steps use it, like the cached result of a step, which is valid until something before it
 * changes.
 */
import { isDeepStrictEqual } from "node:util";
import {
  parseStoredBuild,
  evaluateCompat,
  toGuestSpec,
  type ComponentVersions,
  type DriverSnapshot,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";
import { FROM_STEPS } from "../artifacts/publish-file.ts";
import type { BootDeps } from "./boot-replica.ts";
import type { MadeReplicas } from "./made-replicas.ts";

export interface KnownDeps extends BootDeps {
  readonly records: Pick<Records, "get">;
}

const toReplicaVersions = ({ extra, ...versions }: ComponentVersions) => ({
  ...versions,
  versions_extra: { ...extra },
});

/** Reports whether a guest that is booted now would have the same kernel and agent. */
function isSameGuest(was: ComponentVersions, is: ComponentVersions): boolean {
  const [{ extra: _before, ...previous }, { extra: _now, ...current }] = [was, is];
  const isUsable = evaluateCompat(toReplicaVersions(was), toReplicaVersions(is), "STRICT") === "OK";
  return isUsable && isDeepStrictEqual({ ...previous }, { ...current });
}

const guestKey = ({ request }: TemplateRecord, isolate: boolean): string =>
  JSON.stringify(toGuestSpec(request, isolate));

/**
 * Copies the snapshot of another template into `dir`. Undefined when none fits, or when the
 * template has been made before: a redo boots anew.
 */
export async function copyKnownGuest(
  { records, driver, jobLog, isolateGuests }: KnownDeps,
  template: TemplateRecord,
  made: Pick<MadeReplicas, "ids" | "get">,
  at: { readonly dir: string; readonly generation: number; readonly signal: AbortSignal },
): Promise<DriverSnapshot | undefined> {
  const {
    template_id: templateId,
    artifact_id: artifact = "",
    job_id: job = templateId,
  } = template;
  const isBuilt = records.get("artifact", artifact)?.build_key.startsWith(FROM_STEPS) === true;
  if (!isBuilt || at.generation > 1 || !driver.capabilities.copySnapshot) return undefined;
  if (parseStoredBuild(records.get("job", job) ?? {})?.force === true) return undefined;
  const wanted = guestKey(template, isolateGuests);
  const current = await driver.versions();
  for (const id of made.ids()) {
    const snapshot = made.get(id)?.snapshot;
    const other = records.get("template", id);
    if (snapshot === undefined || other?.artifact_id !== artifact) continue;
    if (other.kind !== "template" || guestKey(other, isolateGuests) !== wanted) continue;
    if (!isSameGuest(snapshot.versions, current)) continue;
    const copy = { templateId, snapshot, dir: at.dir };
    const copied = await driver.copySnapshot(copy, { signal: at.signal }).catch(() => undefined);
    at.signal.throwIfAborted();
    if (copied === undefined) continue;
    jobLog.append(job, "info", `the guest of ${id} is used, which began with the same files`);
    return copied;
  }
  return undefined;
}

/**
 * Finds the snapshot of a guest that was booted with the same files and settings. Templates made
 * from steps use it, like the cached result of a step, which is valid until something before it
 * changes. A restored template uses the guest that the backup has.
 */
import { isDeepStrictEqual } from "node:util";
import {
  parseStoredBuild,
  evaluateCompat,
  toGuestSpec,
  isSameMachine,
  type ComponentVersions,
  type DriverSnapshot,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";
import { FROM_STEPS } from "../artifacts/publish-file.ts";
import type { BootDeps } from "./boot-replica.ts";
import type { MadeReplicas } from "./made-replicas.ts";
import type { RestoredGuests } from "./restored-guests.ts";

export interface KnownDeps extends BootDeps {
  readonly records: Pick<Records, "get">;
  readonly restoredGuests: Pick<RestoredGuests, "find">;
}

const toReplicaVersions = ({ extra, ...versions }: ComponentVersions) => ({
  ...versions,
  versions_extra: { ...extra },
});

/** Reports whether a guest that is booted now would have the same kernel, agent and machine. */
function isSameGuest(was: ComponentVersions, is: ComponentVersions): boolean {
  const [{ extra: before, ...previous }, { extra: now, guest_support: _host, ...current }] = [
    was,
    is,
  ];
  const isUsable = evaluateCompat(toReplicaVersions(was), toReplicaVersions(is), "STRICT") === "OK";
  return (
    isUsable && isSameMachine(before, now) && isDeepStrictEqual({ ...previous }, { ...current })
  );
}

const guestKey = ({ request }: TemplateRecord, isolate: boolean): string =>
  JSON.stringify(toGuestSpec(request, isolate));

type Made = Pick<MadeReplicas, "ids" | "get">;

/** Lists the snapshots that fit. Only the redo of a restore gets any: other redos boot anew. */
export async function listKnownGuests(
  { records, driver, isolateGuests, restoredGuests }: KnownDeps,
  template: TemplateRecord,
  made: Made,
  generation: number,
): Promise<DriverSnapshot[]> {
  const { template_id, artifact_id: artifact = "", job_id: job = template_id } = template;
  const restored = restoredGuests.find(template_id);
  if (restored !== undefined)
    return isSameGuest(restored.versions, await driver.versions()) ? [restored] : [];
  const isBuilt = records.get("artifact", artifact)?.build_key.startsWith(FROM_STEPS) === true;
  if (!isBuilt || generation > 1 || !driver.capabilities.copySnapshot) return [];
  if (parseStoredBuild(records.get("job", job) ?? {})?.force === true) return [];
  const wanted = guestKey(template, isolateGuests);
  const current = await driver.versions();
  return [...made.ids()].flatMap((id) => {
    const snapshot = made.get(id)?.snapshot;
    const other = records.get("template", id);
    if (snapshot === undefined || other?.artifact_id !== artifact) return [];
    if (other.kind !== "template" || guestKey(other, isolateGuests) !== wanted) return [];
    return isSameGuest(snapshot.versions, current) ? [snapshot] : [];
  });
}

/** Copies a snapshot of `listKnownGuests` into `dir`. Undefined when none fits. */
export async function copyKnownGuest(
  deps: KnownDeps,
  template: TemplateRecord,
  made: Made,
  at: { readonly dir: string; readonly generation: number; readonly signal: AbortSignal },
): Promise<DriverSnapshot | undefined> {
  const { driver, jobLog } = deps;
  const { template_id: templateId, job_id: job = templateId } = template;
  for (const snapshot of await listKnownGuests(deps, template, made, at.generation)) {
    const copy = { templateId, snapshot, dir: at.dir };
    const copied = await driver.copySnapshot(copy, { signal: at.signal }).catch(() => undefined);
    at.signal.throwIfAborted();
    if (copied === undefined) continue;
    const origin = snapshot.templateId === templateId ? "the backup" : snapshot.templateId;
    jobLog.append(job, "info", `the guest of ${origin} is used, which began with the same files`);
    return copied;
  }
  return undefined;
}

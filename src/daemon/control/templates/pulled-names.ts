/** Lets a name mean what its last pull has found, in whatever order the conversions end. */
import {
  type TemplateInfo,
  isActiveJob,
  isInService,
  timestampNow,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import {
  type ImageName,
  chooseRequestTime,
  isMovableName,
  writeImageName,
} from "./image-name-records.ts";
import type { ImageTable } from "./image-table.ts";

export interface PulledNameDeps extends NodeDeps<"clock" | "random" | "records"> {
  readonly imageTable: ImageTable;
}

interface Pull {
  readonly name: ImageName;
  /** The templates that were pulled by this name, also those that are still converted. */
  readonly versions: readonly TemplateInfo[];
  readonly actor: string;
}

export function choosePullTime(
  { clock, records }: PulledNameDeps,
  { name, versions }: Pull,
): string {
  const times = versions.map(
    ({ job_id, created_at }) => records.get("job", job_id)?.name_requested_at ?? created_at,
  );
  return chooseRequestTime(records, name, [timestampNow(clock), ...times]);
}

/**
 * Moves the name to a template that an earlier pull has made or begun. A pull that changes nothing
 * writes nothing, and so needs no quorum.
 */
export async function movePulledName(
  deps: PulledNameDeps,
  pull: Pull,
  found: TemplateInfo,
): Promise<void> {
  const { records, imageTable, clock, random } = deps;
  const { name, versions, actor } = pull;
  const { template_id: templateId, job_id, image } = found;
  const current = imageTable.find(name).template?.template_id;
  const others = versions.filter(({ template_id }) => template_id !== templateId);
  const isSettled = current === (isInService(found) ? templateId : undefined);
  if (!isMovableName(name.image) || (isSettled && others.every(isInService))) return;
  const requestedAt = choosePullTime(deps, pull);
  if (!isInService(found)) {
    const job = await records.update("job", job_id, (stored) =>
      stored && isActiveJob(stored) ? { ...stored, name_requested_at: requestedAt } : undefined,
    );
    if (job?.status === "FAILED") return;
    // The job reads that time when it enters this phase, and then takes the name itself.
    if (job?.operation === "CREATE" && !["REGISTERING", "READY"].includes(job.phase)) return;
  }
  const change = { id: random.uuid(), actor, at: timestampNow(clock), requestedAt };
  await writeImageName(records, name, { ...change, templateId, pulledDigest: image?.digest });
}

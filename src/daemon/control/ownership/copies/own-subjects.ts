/** Finds this node's sandbox or volume, and the project of any, by the id of its owner record. */
import {
  listNeededKeys,
  parseOwnerRecordId,
  splitName,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { sandboxRecordId, volumeRecordId } from "../moves/move-subject.ts";
import type { StoredVolume } from "../../volumes/volume-store.ts";
import type { DurabilityDeps } from "./deps.ts";

export function findOwnSandbox(
  { sandboxes }: Pick<DurabilityDeps, "sandboxes">,
  recordId: string,
): SandboxInfo | undefined {
  const [info] = sandboxes.list([parseOwnerRecordId(recordId)]);
  return info && sandboxRecordId(info) === recordId ? info : undefined;
}

export function findOwnVolume(
  { volumes }: Pick<DurabilityDeps, "volumes">,
  recordId: string,
): StoredVolume | undefined {
  const volume = volumes.get(parseOwnerRecordId(recordId));
  return volume && volumeRecordId(volume) === recordId ? volume : undefined;
}

/** Lists this node's sandboxes that need the volume, also the stopped ones. */
export const listOwnUsers = (
  { sandboxes }: Pick<DurabilityDeps, "sandboxes">,
  key: string,
): SandboxInfo[] =>
  sandboxes.listByVolume(key).filter((info) => listNeededKeys(info).includes(key));

export function findSubjectProject(
  inventory: DurabilityDeps["inventory"],
  recordId: string,
): string | undefined {
  const key = parseOwnerRecordId(recordId);
  const item = inventory.saved.get(recordId)?.saved?.item ?? inventory.findSandboxes(key)[0];
  return item?.project ?? splitName(key).project;
}

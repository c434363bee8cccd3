/**
 * Answers "what would be lost?" for deletions, expiries and replacements. The answer is the same
 * whoever asks. A caller goes on only if the user has named each loss or accepted them all, or if
 * the loss has a source that confirms the image.
 */
import { qualifiedName, splitName } from "../access/ownership.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import { isPulledName, type TagRecord } from "../records/tag.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { toTemplateLoss, type Loss } from "./loss.ts";
import { findNodeLosses, type NodeRemoval } from "./node-losses.ts";
import type { VolumeNeed } from "../guest/volumes/volume.ts";

/** The deletion or expiry of a template or snapshot on all nodes. */
interface TemplateRemoval {
  readonly of: "template";
  readonly template: TemplateRecord;
  readonly artifact: ArtifactRecord | undefined;
  /** At least the tags that point to the template. */
  readonly tags: Iterable<TagRecord>;
  /** The qualified tags and names of images that the user has given. */
  readonly named?: readonly string[];
}

export type VolumeLoss = "rollback" | "delete" | "forced_delete";

export interface VolumeRemoval {
  readonly of: "volume";
  readonly loss: VolumeLoss;
  readonly needs: readonly VolumeNeed[];
}

/** A sandbox of a node that does not respond may have started since its last report. */
const mayRun = ({ status, shared, unreachable }: VolumeNeed): boolean =>
  unreachable === true ? shared : status !== "STOPPED";

/**
 * The part of `findLosses` for a volume: the sandboxes that would lose its files. Lists running
 * sandboxes first. A stopped sandbox survives a rollback, but not a deletion.
 */
export function findVolumeLosses({ loss, needs }: VolumeRemoval): Loss[] {
  const isLostWhileStopped = ({ shared }: VolumeNeed) =>
    loss === "delete" || (loss === "forced_delete" && shared);
  return [
    ...needs.filter(mayRun),
    ...needs.filter((need) => !mayRun(need) && isLostWhileStopped(need)),
  ].map(({ sandbox_id, name }) => ({ kind: "sandbox", id: sandbox_id, name }));
}

export function findLosses(removal: TemplateRemoval | VolumeRemoval | NodeRemoval): Loss[] {
  switch (removal.of) {
    case "template":
      return [toTemplateLoss(removal.template, removal.artifact), ...findLostTags(removal)];
    case "volume":
      return findVolumeLosses(removal);
    case "node":
      return findNodeLosses(removal);
  }
}

/**
 * The name from a pull is no loss, because the next pull brings it back. The template's own name is
 * part of the template, unless the user has meant only another tag.
 */
function findLostTags({ template, tags, named = [] }: TemplateRemoval): Loss[] {
  const ownName = qualifiedName(template.project, template.display_name ?? "");
  const isNamed = ({ name, image }: TagRecord) =>
    named.includes(name) ||
    (image !== undefined && named.includes(qualifiedName(splitName(name).project, image)));
  const live = [...tags].filter(
    (tag) => tag.template_id === template.template_id && !isPulledName(tag),
  );
  const isNamedByTag = live.some(isNamed);
  return live
    .filter((tag) => !isNamed(tag) && (isNamedByTag || tag.name !== ownName))
    .map(({ name: key, image }) => {
      const { project, name } = splitName(key);
      return { kind: "tag", id: name, name: image, project };
    });
}

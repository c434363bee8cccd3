/**
 * Answers "what would be lost?" for deletions, expiries and replacements. The answer is the same
 * whoever asks. A caller goes on only if the user has named each loss or accepted them all, or if
 * the loss has a source that confirms the image.
 */
import { splitName } from "../access/ownership.ts";
import type { VolumeNeed } from "../guest/volumes/volume.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import { isPulledName, type TagRecord } from "../records/tag.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { toTemplateLoss, type Loss } from "./loss.ts";
import { findNodeLosses, type NodeRemoval } from "./node-losses.ts";

/** The deletion or expiry of a template or snapshot on all nodes. */
interface TemplateRemoval {
  readonly of: "template";
  readonly template: TemplateRecord;
  readonly artifact: ArtifactRecord | undefined;
  /** At least the tags that point to the template. */
  readonly tags: Iterable<TagRecord>;
}

/** The deletion of a volume, after which its sandboxes could not start again. */
interface VolumeRemoval {
  readonly of: "volume";
  readonly needs: readonly VolumeNeed[];
}

export function findLosses(removal: TemplateRemoval | VolumeRemoval | NodeRemoval): Loss[] {
  switch (removal.of) {
    case "template":
      return [toTemplateLoss(removal.template, removal.artifact), ...findLostTags(removal)];
    case "volume":
      return removal.needs.map(({ sandbox_id, name }) => ({
        kind: "sandbox",
        id: sandbox_id,
        name,
      }));
    case "node":
      return findNodeLosses(removal);
  }
}

/**
 * Leaves out the template's own name, which is part of the template, and the name from a pull,
 * which the next pull brings back. An image's name is shown in place of its record's id.
 */
function findLostTags({ template, tags }: TemplateRemoval): Loss[] {
  const losses: Loss[] = [];
  for (const tag of tags) {
    if (tag.template_id !== template.template_id || isPulledName(tag)) continue;
    const { project, name } = splitName(tag.name);
    if (project === template.project && name === template.display_name) continue;
    losses.push({ kind: "tag", id: name, name: tag.image, project });
  }
  return losses;
}

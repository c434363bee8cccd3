/** One object that a removal would take from the cluster. */
import type { LostItem } from "../cluster/cluster.ts";
import { withoutUndefined } from "../base/fields.ts";
import { isRegistryImage } from "../image/builtin-image.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import type { InventoryItem } from "../sandbox/inventory.ts";

export interface Loss {
  readonly kind: TemplateRecord["kind"] | "sandbox" | "volume" | "tag";
  /** For a volume or tag, its name. */
  readonly id: string;
  /** For a tag, the name of an image that the tag stores. */
  readonly name?: string | undefined;
  readonly project?: string | undefined;
  /** Time of the copy that is left. Only later changes are lost. */
  readonly copied_at?: string | undefined;
  /**
   * The conversion of the image that gives all of a template's files. The template is no loss while
   * that image's source still delivers it, which only the source can tell.
   */
  readonly source?: ArtifactRecord | undefined;
  /** Sandboxes on other nodes read from this copy of a template. */
  readonly isReadOnDemand?: boolean | undefined;
  /** The sandbox or volume as its node has last published it. */
  readonly item?: InventoryItem | undefined;
}

/** Returns the form that reports and messages have. */
export const toLostItem = ({ kind, id, name, project, copied_at }: Loss): LostItem =>
  withoutUndefined({ kind, id, name, project, copied_at });

/** Reports whether the template's root filesystem was built here from an image alone. */
export const isFromImage = (template: TemplateRecord, artifact: ArtifactRecord): boolean =>
  template.kind === "template" &&
  template.imported_at === undefined &&
  // Keys of commits and of steps have a prefix.
  /^[0-9a-f]{64}$/.test(artifact.build_key);

/** Describes what goes with the last copy of a template's or snapshot's files. */
export const toTemplateLoss = (
  template: TemplateRecord,
  artifact: ArtifactRecord | undefined,
): Loss => ({
  kind: template.kind,
  id: template.template_id,
  name: template.display_name || undefined,
  project: template.project,
  source: artifact !== undefined && isFromImage(template, artifact) ? artifact : undefined,
});

/** Reports whether no registry's image would bring the template's files back. */
export function isIrreplaceable(template: TemplateRecord, artifact: ArtifactRecord): boolean {
  const { source } = toTemplateLoss(template, artifact);
  return source === undefined || !isRegistryImage(source.source_image_ref);
}

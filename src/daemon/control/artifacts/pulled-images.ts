/** Finds the pulled images on this node that may be dropped, and what still uses them. */
import {
  isFromImage,
  isInService,
  isRegistryImage,
  referencesByArtifact,
  type ArtifactRecord,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export type ImageUseDeps = NodeDeps<"catalog" | "records" | "nodes">;
export type PulledImageDeps = ImageUseDeps & NodeDeps<"facts" | "store">;

export interface PulledImage {
  readonly digest: string;
  /** All that have these bytes here. */
  readonly artifacts: readonly ArtifactRecord[];
  readonly templates: readonly TemplateRecord[];
  /** A job, or a sandbox on any node, needs the image now. */
  readonly isInUse: boolean;
  /** The time of its last sandbox or job, or of its arrival. */
  readonly usedAtMs: number;
}

const listRefs = ({ catalog, nodes }: ImageUseDeps, { template_id: id }: TemplateRecord) =>
  [...catalog.list("refs", { id })].flatMap(({ owner, value }) =>
    value !== undefined && nodes.isMember(owner) ? value : [],
  );

/** Paused and stopped sandboxes count too, also on nodes that are down. */
export const hasSandboxes = (deps: ImageUseDeps, template: TemplateRecord): boolean =>
  listRefs(deps, template).some(({ count }) => count > 0);

export const isPinned = ({ records }: ImageUseDeps, template: TemplateRecord): boolean =>
  template.protected === true ||
  records.get("template", template.variant_of ?? "")?.protected === true;

/** Reports whether a pull gives everything that the template consists of. */
export const isPulled = (template: TemplateRecord, artifact: ArtifactRecord): boolean =>
  template.on_demand === true &&
  template.artifact_id === artifact.artifact_id &&
  template.frozen === undefined &&
  template.image?.identity === undefined &&
  isFromImage(template, artifact) &&
  isRegistryImage(artifact.source_image_ref);

/**
 * Lists the least recently used first. The times come from the catalog, so they outlive a restart.
 * @param only the digest of the one image that is wanted
 */
export function listPulledImages(deps: PulledImageDeps, only?: string): PulledImage[] {
  const { records, facts, store } = deps;
  const packed = new Set(store.packed?.list().filter((digest) => digest === (only ?? digest)));
  if (packed.size === 0) return [];
  const jobs = [...records.list("job")];
  const references = referencesByArtifact({ templates: records.list("template"), jobs });
  const jobUses = Map.groupBy(
    jobs.flatMap(({ artifact_id = "", artifact_ids = [], updated_at }) =>
      [artifact_id, ...artifact_ids].map((id) => ({ id, updated_at })),
    ),
    ({ id }) => id,
  );
  const describe = (digest: string, ids: readonly string[]): PulledImage | undefined => {
    const artifacts: ArtifactRecord[] = [];
    const templates: TemplateRecord[] = [];
    const times: (string | undefined)[] = [];
    let isInUse = false;
    for (const id of ids) {
      const artifact = records.get("artifact", id);
      // An artifact without parts may have another ext4 format, so a conversion gives other bytes.
      if (artifact?.digest !== digest || artifact.parts === undefined) return undefined;
      artifacts.push(artifact);
      times.push(facts.get("holding", id)?.verified_at);
      for (const { updated_at } of jobUses.get(id) ?? []) times.push(updated_at);
      for (const reference of references.get(id) ?? []) {
        const template = records.get("template", reference.id);
        isInUse ||= !template || !isInService(template) || hasSandboxes(deps, template);
        if (template === undefined) continue;
        if (!isPulled(template, artifact) || isPinned(deps, template)) return undefined;
        templates.push(template);
        times.push(template.created_at, ...listRefs(deps, template).map((ref) => ref.last_used_at));
      }
    }
    // A pull stores its artifact a moment before its template.
    const isBeingPulled = () =>
      isInUse && jobs.some((job) => !job.build && ids.includes(job.artifact_id ?? ""));
    if (templates.length === 0 && !isBeingPulled()) return undefined;
    const usedAtMs = times.reduce((last, time) => Math.max(last, Date.parse(time ?? "") || 0), 0);
    return { digest, artifacts, templates, isInUse, usedAtMs };
  };
  const held = store.inventory().filter(({ artifact }) => packed.has(artifact.digest));
  return [...Map.groupBy(held, ({ artifact }) => artifact.digest)]
    .flatMap(([digest, sidecars]) => {
      const ids = sidecars.map(({ artifact }) => artifact.artifact_id);
      return describe(digest, ids) ?? [];
    })
    .sort((a, b) => a.usedAtMs - b.usedAtMs);
}

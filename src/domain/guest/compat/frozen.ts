/**
 * The frozen state of a sandbox as other nodes receive it: the files of its snapshot, each
 * distributed as an artifact, and the versions that a node must match to resume the guest. Pure.
 */
import { z } from "zod";
import { findSavedArchitecture } from "../../base/architectures.ts";
import { shortTextSchema } from "../../base/schema-fields.ts";
import { transferFileSchema } from "../../base/transfer-file.ts";
import { evaluateCompat, versionDeltas, findExtraNeed, type PublishedVersions } from "./compat.ts";

export const frozenSchema = z.looseObject({
  /**
   * The last generation of the template that uses these files. A redo that discards the memory
   * requests a later generation, which is booted.
   */
  generation: z.number().int().nonnegative(),
  /** Template of the frozen sandbox; blank once these files are that template's own. */
  template_id: shortTextSchema,
  driver: shortTextSchema,
  guest_image_version: shortTextSchema,
  agent_version: shortTextSchema,
  kernel_version: shortTextSchema,
  versions_extra: z.record(shortTextSchema, shortTextSchema),
  /** Private to the driver; see `SnapshotExport`. */
  description: z.record(shortTextSchema, z.number()),
  files: z.array(z.looseObject({ name: shortTextSchema, artifact_id: shortTextSchema })),
  /**
   * The files of a snapshot that travels as layers, from the content stores of its nodes. `files`
   * then names an artifact that does not exist, so that no node finds the snapshot among artifacts.
   */
  layers: z.array(transferFileSchema).optional(),
});
export type Frozen = z.infer<typeof frozenSchema>;

/** Gives the artifact id of a snapshot's file. */
export const frozenArtifactId = (id: string, fileName: string): string => `${id}.${fileName}`;

/**
 * Reports whether a folder holds a sandbox's snapshot. Its name is `<id>` where the snapshot was
 * taken and `<id>.g<generation>` where it was delivered, with `.<letter>` from the second attempt
 * on. The difference matters because a template's replica can be rebuilt, but a sandbox's memory
 * cannot.
 */
export const isOfSandbox = (folder: string): boolean =>
  /^snap-[^.]+(\.g\d+(\.[a-z])?)?$/.test(folder);

interface Holder {
  readonly kind: "template" | "snapshot";
  readonly frozen?: Frozen | undefined;
}

/** Gives the files for a replica of that generation; undefined if the replica is booted instead. */
export const frozenFor = (template: Holder, generation: number): Frozen | undefined =>
  template.kind === "snapshot" || generation <= (template.frozen?.generation ?? -1)
    ? template.frozen
    : undefined;

/**
 * Explains why a guest frozen with those versions cannot resume on this host; undefined when it
 * can. An unknown version never fits, because memory may only be resumed where that is known to
 * work.
 */
export function misfit(
  frozen: PublishedVersions & { readonly driver: string },
  host: PublishedVersions & { readonly driver: string },
): string | undefined {
  if (frozen.driver !== host.driver) {
    return `it was frozen by the driver ${frozen.driver}, but the node runs ${host.driver}`;
  }
  if (evaluateCompat(frozen, host, "STRICT") === "OK") return undefined;
  const [needed, offered] = [frozen, host].map(({ versions_extra = {} }) =>
    findSavedArchitecture(versions_extra),
  );
  if (needed !== offered && findExtraNeed("machine", frozen, host) !== undefined)
    return `it needs a node that runs ${needed} guests`;
  const differing = versionDeltas(frozen, host, "STRICT").flatMap((delta) => {
    const { component, bound, current, is_stale } = delta;
    if (component !== "guest_image" && component !== "agent")
      return findExtraNeed(component, frozen, host) ?? [];
    const isObstacle = is_stale || bound === "" || current === "";
    return isObstacle ? `${component} ${said(bound)} instead of ${said(current)}` : [];
  });
  return `it needs ${differing.join(", ") || "versions that are unknown"}`;
}

const said = (version: string): string => (version === "" ? "(unknown)" : version);

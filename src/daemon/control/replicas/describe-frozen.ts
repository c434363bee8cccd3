import type { DriverSnapshot, Frozen } from "../../../domain/index.ts";

/** Describes the snapshot for the template's record; its files are artifacts. */
export const describeFrozen = (
  { driver, versions }: DriverSnapshot,
  of: { readonly generation: number; readonly templateId: string },
  description: Frozen["description"],
  files: readonly { readonly name: string; readonly artifact_id: string }[],
): Frozen => ({
  generation: of.generation,
  template_id: of.templateId,
  driver,
  guest_image_version: versions.guest_image_version,
  agent_version: versions.agent_version,
  kernel_version: versions.kernel_version,
  versions_extra: { ...versions.extra },
  description: { ...description },
  files: files.map(({ name, artifact_id }) => ({ name, artifact_id })),
});

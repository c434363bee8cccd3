/** Derives the request for a variant from the template's record, which outlasts the first job. */
import { pickFields, withoutUndefined } from "../base/fields.ts";
import type { ImageConfig } from "../image/image-ports.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import {
  type ContainerSpec,
  type CreateFromImageRequest,
  createFromImageSchema,
} from "../records/request-schema.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { ANNOTATIONS, declinesNodeCa, sortedEnv } from "./create-request.ts";

const GENERATED: readonly string[] = [
  ANNOTATIONS.templateId,
  ANNOTATIONS.artifactId,
  ANNOTATIONS.fingerprint,
  ANNOTATIONS.envdVersion,
];

/** Returns what the template has chosen in place of its image's configuration. */
function findOverrides(container: ContainerSpec, image: ImageConfig) {
  const unlessOfImage = <T>(value: T, ofImage: unknown) =>
    JSON.stringify(value) === JSON.stringify(ofImage) ? undefined : value;
  const { user, ...context } = container.security_context ?? {};
  const command = unlessOfImage(container.command, image.entrypoint);
  return withoutUndefined({
    command,
    args: command === undefined ? unlessOfImage(container.args, image.cmd) : container.args,
    envs: unlessOfImage(container.envs, sortedEnv(image.env)),
    working_dir: unlessOfImage(container.working_dir, image.working_dir),
    security_context: user === image.user ? context : container.security_context,
    volume_mounts: [container["volume_mounts"]].flat().slice(1),
    ...pickFields(container, ["resources", "r_limit", "dns_config", "probe"]),
  });
}

export function toVariantRequest(
  template: TemplateRecord,
  artifact: ArtifactRecord,
  image: ImageConfig,
): CreateFromImageRequest {
  const { annotations = {}, containers = [] } = template.request;
  const hasCa = artifact.cube_egress_ca_fingerprint !== "";
  return createFromImageSchema.parse({
    source_image_ref: template.variant_source ?? artifact.source_image_ref,
    writable_layer_size: artifact.writable_layer_size,
    ...((hasCa || declinesNodeCa(template.request)) && { with_cube_ca: hasCa }),
    ...pickFields(template.request, ["instance_type", "network_type", "cube_network_config"]),
    ...pickFields(template, ["distribution_scope", "on_demand", "copies", "labels"]),
    container_overrides: {
      ...findOverrides(containers[0] ?? {}, image),
      annotations: Object.fromEntries(
        Object.entries(annotations).filter(([key]) => !GENERATED.includes(key)),
      ),
    },
  });
}

/**
 * Creates a template from a prepared request: a sandbox create request for an existing root
 * filesystem, as `tpl request` prints it.
 */
import type { z } from "zod";
import { storedSize } from "../records/artifact.ts";
import { ANNOTATIONS } from "./create-request.ts";
import { AppError, type FieldProblem } from "../base/errors.ts";
import { newTemplateId, parseTemplateId } from "../base/ids.ts";
import { labelProblems } from "../base/labels.ts";
import { templateEgressProblems } from "../guest/egress/egress.ts";
import { closeAllowList } from "../guest/egress/network-change.ts";
import { networkProblems } from "../guest/egress/network-rules.ts";
import { ignoredSettingProblems } from "./ignored-settings.ts";
import { instanceTypeProblems } from "./normalize.ts";
import { parseCpuMillis, parseMemoryMib } from "./resource-text.ts";
import type { Random } from "../base/effects.ts";
import { CPU_DETAIL, MEMORY_DETAIL, environmentProblems } from "../base/request-rules.ts";
import { sandboxRequestSchema, type SandboxRequest } from "../records/request-schema.ts";
import { nameSchema } from "../records/tag.ts";
import { DEFAULT_TEMPLATE_VERSION } from "../records/template.ts";
import { assertNoProblems } from "../base/field-problems.ts";

export const createTemplateSchema = sandboxRequestSchema.extend({
  display_name: nameSchema.optional().describe("name that can be used instead of the id"),
});
export type CreateTemplateRequest = z.infer<typeof createTemplateSchema>;

export interface PreparedRequest {
  readonly template_id: string;
  readonly artifact_id: string;
  readonly display_name: string;
  readonly scope: readonly string[];
  /** The request in its stored form. */
  readonly request: SandboxRequest;
}

/** Annotations of a single sandbox or call, which a template must not keep. */
const NOT_STORED = [
  "cube.master.appsnapshot.create",
  "cube.master.runtime.snapshot.id",
  "cube.master.runtime.snapshot.attached_at",
];

/** @throws AppError invalid_request naming every invalid field */
export function prepareRequest(request: CreateTemplateRequest, random: Random): PreparedRequest {
  const { display_name = "", request_id, preferred_node_id, distribution_scope, ...rest } = request;
  const template_id = chooseTemplateId(request, random);
  const artifact_id = findArtifactId(request);
  const network = closeAllowList(request.cube_network_config);
  assertNoProblems([
    ...networkProblems(network),
    ...containerProblems(request),
    ...templateEgressProblems(request),
    ...ignoredSettingProblems(request),
    ...labelProblems(request.labels),
    ...instanceTypeProblems(request),
    ...(artifact_id === "" ? [NO_ARTIFACT] : []),
  ]);
  const annotations = {
    ...request.annotations,
    [ANNOTATIONS.templateId]: template_id,
    [ANNOTATIONS.artifactId]: artifact_id,
    [ANNOTATIONS.snapshotVersion]: DEFAULT_TEMPLATE_VERSION,
    [ANNOTATIONS.templateVersion]: DEFAULT_TEMPLATE_VERSION,
  };
  const kept = Object.entries(annotations).filter(([key]) => !NOT_STORED.includes(key));
  return {
    template_id,
    artifact_id,
    display_name,
    scope: distribution_scope ?? [],
    request: {
      ...rest,
      ...(network && { cube_network_config: network }),
      template_id,
      instance_type: request.instance_type?.trim() || "cubebox",
      ...(request.containers === undefined
        ? {}
        : { containers: request.containers.map(withStoredSize) }),
      annotations: Object.fromEntries(kept),
    },
  };
}

type Container = NonNullable<SandboxRequest["containers"]>[number];

const withStoredSize = (container: Container): Container =>
  container?.resources?.mem === undefined
    ? container
    : {
        ...container,
        resources: { ...container.resources, mem: storedSize(container.resources.mem) },
      };

const NO_ARTIFACT: FieldProblem = {
  pointer: "/containers/0/image/image",
  detail: "must be the id of an existing root filesystem (rfs-…): see artifact list",
};

/** Takes the id from the annotation, else from the field, else generates one. */
function chooseTemplateId(
  { annotations, template_id }: CreateTemplateRequest,
  random: Random,
): string {
  const key = ANNOTATIONS.templateId;
  const given = annotations?.[key];
  const isAnnotated = given !== undefined && given.trim() !== "";
  const pointer = isAnnotated ? `/annotations/${key}` : "/template_id";
  const id = isAnnotated ? given : (template_id ?? "");
  if (id.trim() === "") return newTemplateId(random);
  const parsed = parseTemplateId(id, pointer);
  if (parsed.startsWith("tpl-")) return parsed;
  const detail = "must start with tpl-: a snapshot can only be taken of a running sandbox";
  throw new AppError("invalid_request", detail, { meta: { errors: [{ pointer, detail }] } });
}

/** Returns the id of the root filesystem that the request names. Blank if there is none. */
export function findArtifactId({ annotations, containers }: CreateTemplateRequest): string {
  const image = containers?.find((container) => container !== null)?.image;
  const named = [
    image?.annotations?.[ANNOTATIONS.artifactId],
    image?.image,
    annotations?.[ANNOTATIONS.artifactId],
  ];
  return named.find((text) => text !== undefined && /^rfs-./.test(text)) ?? "";
}

/** Lists the invalid sizes and variables of a request's containers. */
export const containerProblems = ({ containers = [] }: SandboxRequest): FieldProblem[] =>
  containers.flatMap((container, index) => {
    const { cpu = "", mem = "" } = container?.resources ?? {};
    const pointer = `/containers/${index}`;
    return [
      // A blank is what programs send for a field that they leave out.
      ...(cpu === "" || parseCpuMillis(cpu) !== undefined
        ? []
        : [{ pointer: `${pointer}/resources/cpu`, detail: CPU_DETAIL }]),
      ...(mem === "" || parseMemoryMib(mem) !== undefined
        ? []
        : [{ pointer: `${pointer}/resources/mem`, detail: MEMORY_DETAIL }]),
      ...environmentProblems(container?.envs, `${pointer}/envs`),
    ];
  });

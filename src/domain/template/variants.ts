/**
 * A template's record has one architecture, with one artifact and its replicas. For each further
 * architecture it names a variant: another record, which lists leave out, and which is deleted with
 * the template. Name, tags, sharing and defaults stay with the template.
 */
import {
  DEFAULT_ARCHITECTURE,
  type WithArchitectures,
  architectureField,
  getArchitecture,
  getPreferredArchitecture,
} from "../base/architectures.ts";
import { AppError } from "../base/errors.ts";
import { nodeCapabilities } from "../guest/driver/capabilities.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { TemplateInfo, TemplateRecord } from "../records/template-schema.ts";
import { isInService } from "../records/template.ts";
import { inScope } from "./resolve.ts";

type GetTemplate = (id: string) => TemplateRecord | undefined;

export const listVariantIds = (template: Pick<TemplateRecord, "variants"> | undefined): string[] =>
  Object.values(template?.variants ?? {}).flatMap(({ template_id }) => template_id ?? []);

/** Returns the template itself, or its variant. Undefined if neither serves that architecture. */
export function findVariant(
  template: TemplateRecord,
  architecture: string,
  get: GetTemplate,
): TemplateRecord | undefined {
  if (getArchitecture(template.request) === architecture) return template;
  const variant = get(template.variants?.[architecture]?.template_id ?? "");
  return isInService(variant) ? variant : undefined;
}

/** @throws AppError image_platform_missing */
export function requireVariant(
  template: TemplateRecord,
  architecture: string,
  get: GetTemplate,
): TemplateRecord {
  const variant = findVariant(template, architecture, get);
  if (variant !== undefined) return variant;
  const { kind, template_id, request, variants } = template;
  const known = variants?.[architecture];
  const why =
    known === undefined
      ? `it is for ${getArchitecture(request)}`
      : (known.error ?? "that variant is not ready");
  throw new AppError(
    "image_platform_missing",
    `${kind} ${template_id} has no variant for ${architecture}: ${why}`,
  );
}

/** Chooses what the node starts. Undefined if it runs none of the template's architectures. */
export function chooseVariant(
  template: TemplateRecord,
  node: WithArchitectures,
  get: GetTemplate,
): TemplateRecord | undefined {
  for (const architecture of node.architectures ?? [DEFAULT_ARCHITECTURE]) {
    const variant = findVariant(template, architecture, get);
    if (variant !== undefined) return variant;
  }
  return undefined;
}

export function describeVariants(
  { request, variants = {}, variant_of }: TemplateRecord,
  get: GetTemplate,
): Pick<TemplateInfo, "architecture" | "variants" | "variant_of"> {
  const listed = Object.entries(variants).map(([architecture, variant]) => {
    const withoutRecord =
      variant.error === undefined ? "PENDING" : variant.job_id === undefined ? "MISSING" : "FAILED";
    return {
      architecture,
      ...variant,
      status: get(variant.template_id ?? "")?.status ?? withoutRecord,
    };
  });
  return {
    ...architectureField(request),
    ...(listed.length > 0 && { variants: listed }),
    ...(variant_of !== undefined && { variant_of }),
  };
}

/** Returns the nodes whose architectures decide about those of a template, amd64 first. */
export function listDecidingNodes(
  nodes: readonly NodeFact[],
  scope: readonly string[] = [],
): NodeFact[] {
  const available = nodes.filter((node) => node.healthy && !node.drained && inScope(node, scope));
  const running = available.filter((node) => nodeCapabilities(node).runsGuests);
  const rank = (node: NodeFact) => Number(getPreferredArchitecture(node) !== DEFAULT_ARCHITECTURE);
  return (running.length > 0 ? running : available).sort((a, b) => rank(a) - rank(b));
}

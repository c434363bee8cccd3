/** Finds out whether the cluster has the only copies of a template's or snapshot's files. */
import { isInService, isIrreplaceable, type TemplateRecord } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listReplicas } from "../records/records.ts";
import type { PullChecks } from "./pull-checks.ts";

type FileDeps = NodeDeps<"catalog" | "records">;

export interface IrreplaceableDeps extends FileDeps {
  readonly pullChecks: Pick<PullChecks, "findFailure">;
}

/** Nodes that are down count too. */
function isHeld({ catalog }: FileDeps, template: TemplateRecord): boolean {
  const { kind, template_id, artifact_id: id = "" } = template;
  return kind === "snapshot"
    ? listReplicas(catalog, template_id).some(({ status }) => status === "READY")
    : [...catalog.list("holding", { id })].some(({ value }) => value?.complete === true);
}

/** A template that has failed to boot, or whose nodes are down, still has its files. */
export const hasFiles = (deps: FileDeps, template: TemplateRecord): boolean =>
  isInService(template) || (template.status === "FAILED" && isHeld(deps, template));

/**
 * Says why no pull would bring the files back. Asks the registry, as before an image is dropped.
 * @returns undefined if a pull would bring them back, or if there are none
 */
export async function whyIrreplaceable(
  deps: IrreplaceableDeps,
  template: TemplateRecord,
  signal: AbortSignal = new AbortController().signal,
): Promise<string | undefined> {
  const artifact = deps.records.get("artifact", template.artifact_id ?? "");
  if (artifact === undefined || !hasFiles(deps, template)) return undefined;
  if (isIrreplaceable(template, artifact)) return "it exists nowhere else";
  if (!isHeld(deps, template)) return undefined;
  const failure = await deps.pullChecks.findFailure(artifact, signal);
  return failure && `it cannot be pulled again: ${failure}`;
}

/** Finds out whether the cluster has the only copies of a template's or snapshot's files. */
import { isInService, isIrreplaceable, type TemplateRecord } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";
import { listReplicas } from "../records/records.ts";
import type { PullChecks } from "./pull-checks.ts";

interface FileDeps extends NodeDeps<"catalog" | "records"> {
  readonly nodes: Pick<Nodes, "isMember">;
}

export interface IrreplaceableDeps extends FileDeps {
  readonly pullChecks: Pick<PullChecks, "findFailure">;
}

/** Members that are down count too, and so do files that their member cannot use. */
function isHeld({ catalog, records, nodes }: FileDeps, template: TemplateRecord): boolean {
  const { kind, template_id, artifact_id: id = "" } = template;
  if (kind === "snapshot") {
    return listReplicas(catalog, template_id).some(
      ({ node_id, status, kept }) =>
        (status === "READY" || kept === true) && nodes.isMember(node_id),
    );
  }
  return (
    records.get("artifact", id)?.status === "READY" &&
    [...catalog.list("holding", { id })].some(
      ({ owner, value }) => value?.complete === true && nodes.isMember(owner),
    )
  );
}

/** A template that has not booted, or whose nodes are down, still has its files. */
export const hasFiles = (deps: FileDeps, template: TemplateRecord): boolean =>
  isInService(template) ||
  (["PENDING", "FAILED"].includes(template.status) && isHeld(deps, template));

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

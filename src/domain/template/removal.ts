/** Determines what the removal of a member costs beside its losses. */
import type { TemplateInfo } from "../records/template-schema.ts";

/** Reports whether a template is ready on that node and on no other. */
export function isReadyOnlyAt(nodeId: string, { kind, replicas }: TemplateInfo): boolean {
  const holders = replicas.filter(({ status }) => status === "READY");
  return kind === "template" && holders.length === 1 && holders[0]?.node_id === nodeId;
}

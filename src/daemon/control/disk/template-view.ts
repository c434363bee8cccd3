/** Asks the nodes of a template what it takes on their disks. */
import { isUpgraded, type StorageService, type TemplateInfo } from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { DiskRpc } from "./disk-rpc.ts";

export function createTemplateDiskView(deps: {
  readonly nodes: Pick<Nodes, "get" | "self">;
  readonly isUp: (nodeId: string) => boolean;
  readonly diskRpc: Pick<DiskRpc, "measureTemplate">;
  readonly getTemplate: (idOrName: string) => TemplateInfo;
}): StorageService["measureTemplate"] {
  const { nodes, isUp, diskRpc, getTemplate } = deps;
  const canAsk = (nodeId: string) =>
    nodeId === nodes.self || (isUp(nodeId) && isUpgraded(nodes.get(nodeId)));
  return async (idOrName, { withFreed }) => {
    const template = getTemplate(idOrName);
    const variants = (template.variants ?? []).flatMap(({ template_id }) =>
      template_id === undefined ? [] : [getTemplate(template_id)],
    );
    const reports = await Promise.all(
      [template, ...variants].flatMap(({ template_id, replicas }) =>
        replicas.map(async ({ node_id }) => ({
          node_id,
          disk: canAsk(node_id)
            ? await diskRpc.measureTemplate(node_id, template_id, withFreed).catch(() => undefined)
            : undefined,
        })),
      ),
    );
    const failed = reports.filter(({ disk }) => disk === undefined);
    return {
      items: reports.flatMap(({ node_id, disk }) => (disk ? { node_id, ...disk } : [])),
      unmeasured: [...new Set(failed.map(({ node_id }) => node_id))],
    };
  };
}

/** Shows the nodes of the cluster, which register and report by themselves. */
import type { NodeFact, Services } from "../../../domain/index.ts";
import { param } from "../kit/route.ts";
import { collect, matrixPages } from "../kit/whole-list.ts";
import { envelopeResponse } from "./envelope.ts";
import type { CubeRoute } from "./route.ts";

const MEBIBYTE = 1_048_576;

const version = (component: string, text: string) =>
  text === "" ? [] : [{ component, version: text, commit: "", build_time: "", source: "" }];

function nodeView(node: NodeFact) {
  const { node_id, node_ip, instance_type, healthy, cpu_count, memory_bytes } = node;
  const capacity = {
    milli_cpu: cpu_count * 1_000,
    memory_mb: Math.floor(memory_bytes / MEBIBYTE),
  };
  return {
    node_id,
    host_ip: node_ip,
    instance_type,
    healthy,
    labels: {},
    capacity,
    allocatable: capacity,
    conditions: [{ type: "Ready", status: healthy ? "True" : "False" }],
    versions: [
      ...version("guest-image", node.guest_image_version),
      ...version("cube-agent", node.agent_version),
      ...version("kernel", node.kernel_version),
      ...version("templatecenter", node.version),
    ],
  };
}

async function listNodeTemplates(services: Services, nodeId: string) {
  const found = await collect(matrixPages(services), ({ template_id, nodes }) =>
    nodes.some((cell) => cell.node_id === nodeId && cell.compat_status !== "MISSING")
      ? [{ template_id }]
      : [],
  );
  return found.flat();
}

const list: CubeRoute = {
  method: "get",
  path: "/internal/meta/nodes",
  role: "read",
  target: "local",
  ownership: "none",
  handle: ({ services }, c) => envelopeResponse(c, { data: services.nodes.list().map(nodeView) }),
};

const info: CubeRoute = {
  method: "get",
  path: "/internal/meta/nodes/{id}",
  role: "read",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const node = services.nodes.get(param(c));
    const local_templates = await listNodeTemplates(services, node.node_id);
    return envelopeResponse(c, { data: { ...nodeView(node), local_templates } });
  },
};

export const nodeRoutes: readonly CubeRoute[] = [list, info];

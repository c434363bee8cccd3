import type { Command } from "commander";
import { describeAccelerator, formatBytes, nodeState } from "../../domain/core.ts";
import type { NodeFact } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, lines, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

/** `node`: list, info. */
export function registerNode(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program.command("node").description("list and show nodes");
  withJson(group.command("list").alias("ls"))
    .description("list all nodes")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const page = await client.call("GET /v1/nodes");
        io.out(flags.json === true ? json(page) : nodeTable(page.items));
      }),
    );
  withJson(group.command("info"))
    .description("show one node")
    .argument("[node]", "node id", "self")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const node = await client.call("GET /v1/nodes/{id}", { params: { id } });
        io.out(flags.json === true ? json(node) : nodeText(node));
      }),
    );
}

const labelsText = ({ labels }: NodeFact): string | undefined =>
  labels &&
  Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(", ");

const nodeTable = (items: readonly NodeFact[]): Output =>
  table(
    ["NODE_ID", "NODE_IP", "STATE", "DRIVER", "STORAGE", "VERSION", "ACCELERATOR"],
    items.map((node) => [
      node.node_id,
      node.node_ip,
      nodeState(node),
      node.driver,
      `${node.storage.mode} ${Math.round(node.storage.usage_pct)}%`,
      node.version,
      describeAccelerator(node) ?? "-",
    ]),
  );

const nodeText = (node: NodeFact): Output =>
  lines([
    ["node_id", node.node_id],
    ["node_ip", node.node_ip],
    ["address", node.address],
    ["state", nodeState(node)],
    ["labels", labelsText(node)],
    ["version", node.version],
    ["started_at", node.started_at],
    ["driver", node.driver],
    ["driver_detail", node.driver_detail],
    ["accelerator", describeAccelerator(node)],
    ["guest_image_version", node.guest_image_version],
    ["agent_version", node.agent_version],
    ["kernel_version", node.kernel_version],
    ["cpu_count", node.cpu_count],
    ["memory", formatBytes(node.memory_bytes)],
    ["storage", `${node.storage.mode}, ${formatBytes(node.storage.free_bytes)} free`],
  ]);

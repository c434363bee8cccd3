/** `sandbox move` and `volume move`. */
import type { Command } from "commander";
import { formatBytes } from "../../domain/core.ts";
import type { MovedSandbox, MovedVolume } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json } from "../kit/table.ts";

const KINDS = {
  sandbox: {
    description: "move a sandbox to another node, with its processes, files and volumes",
    argument: "sandbox id or name",
  },
  volume: {
    description: "move a volume that no sandbox has to another node",
    argument: "volume name",
  },
} as const;

function movedText(name: string, moved: MovedSandbox | MovedVolume): string {
  const { node_id: to } = "sandbox" in moved ? moved.sandbox : moved.volume;
  const { from_node_id: from, sent_bytes, stopped_ms } = moved;
  if (from === to) return `${name} is on ${to} already`;
  const stop = stopped_ms === 0 ? "" : `, stopped for ${stopped_ms} ms`;
  return `${name} moved from ${from} to ${to}: ${formatBytes(sent_bytes)} sent${stop}`;
}

export function registerMove(group: Command, context: CliContext, kind: keyof typeof KINDS): void {
  const { description, argument } = KINDS[kind];
  withJson(group.command("move"))
    .description(description)
    .argument(`<${kind}>`, argument)
    .argument("[node]", "node id (default: the least loaded node that fits)")
    .action(
      async (name: string, node: string | undefined, flags: { json?: boolean }, command: Command) =>
        context.withClient(command, async (client) => {
          const request = { body: { node }, silenceMs: 0 };
          const moved = await (kind === "sandbox"
            ? client.call("POST /v1/sandboxes/{id}/move", { ...request, params: { id: name } })
            : client.call("POST /v1/volumes/{name}/move", { ...request, params: { name } }));
          context.io.out(flags.json === true ? json(moved) : `${movedText(name, moved)}\n`);
        }),
    );
}

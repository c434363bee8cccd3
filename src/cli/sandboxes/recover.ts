/** `sandbox recover`: an operator's word that a durable sandbox no longer runs on its lost node. */
import type { Command } from "commander";
import { durationText } from "../../domain/core.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json } from "../kit/table.ts";

interface Flags {
  readonly acceptDataLoss?: true;
  readonly json?: true;
}

export function registerRecover(group: Command, context: CliContext): void {
  withJson(group.command("recover"))
    .description("give a durable sandbox of a lost node to another node, as of its last checkpoint")
    .argument("<sandbox>", "sandbox id or name")
    .option("--accept-data-loss", "also if it has run since; make sure that its node is off")
    .action(async (id: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const body = { accept_data_loss: flags.acceptDataLoss };
        const sandbox = await client.call("POST /v1/sandboxes/{id}/recover", {
          params: { id },
          body,
          silenceMs: 0,
        });
        const age = durationText(sandbox.checkpoint_age_s);
        const text = `${id} is on ${sandbox.node_id}, as of its checkpoint of ${age} ago, and does not run yet\n`;
        context.io.out(flags.json ? json(sandbox) : text);
      }),
    );
}

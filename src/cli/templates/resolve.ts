import type { Command } from "commander";
import { describeReplicaState } from "../../domain/core.ts";
import type { ResolveResult } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, lines } from "../kit/table.ts";
import { readRequest } from "../kit/template-args.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags {
  json?: boolean;
  file?: string;
  preferredNode?: string;
}

/** `resolve`: the node on which a sandbox of a template would start, and its request. */
export function registerResolve(program: Command, context: CliContext): void {
  withJson(program.command("resolve"))
    .description("show on which node a sandbox would start, and with which request")
    .argument("[template]", "id or name")
    .option("-f, --file <file>", "sandbox create request as JSON, instead of the template alone")
    .option("--preferred-node <id>", "node to prefer if it is able")
    .action(async (template: string | undefined, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const body = {
          ...(flags.file === undefined ? {} : await readRequest(context.io, flags.file)),
          ...(template === undefined ? {} : { template_id: template }),
          ...(flags.preferredNode === undefined ? {} : { preferred_node_id: flags.preferredNode }),
        };
        const found = await client.call("POST /v1/resolve", { body });
        context.io.out(flags.json === true ? json(found) : resolvedText(found));
      }),
    );
}

const resolvedText = (found: ResolveResult): Output =>
  lines([
    ["template_id", found.template_id],
    ["kind", found.kind],
    ["node_id", found.node_id],
    ["replica", `${describeReplicaState(found.replica)} ${found.replica.phase}`],
    ["compat", found.replica.compat_status],
  ]);

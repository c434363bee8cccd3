/** `tpl redo`: makes a template's replicas again. */
import type { Command } from "commander";
import type { RedoRequest } from "../../domain/index.ts";
import { collect, type CliContext } from "../kit/context.ts";
import { seconds } from "../kit/quantities.ts";
import { registryPassword } from "../../client/sandboxes/image-source.ts";
import {
  requireTemplateId,
  newKey,
  showJob,
  withId,
  withWait,
  type WaitFlags,
} from "../kit/template-args.ts";

interface RedoFlags extends WaitFlags {
  readonly templateId?: string;
  readonly node?: string[];
  readonly failedOnly?: boolean;
  readonly memoryOnly?: boolean;
  readonly discardMemory?: boolean;
  readonly registryUsername?: string;
  readonly registryPassword?: string;
  readonly registryPasswordStdin?: boolean;
  readonly registryPasswordFile?: string;
}

export function registerRedo(group: Command, context: CliContext): void {
  withWait(withId(group.command("redo")))
    .description(
      "make a template's replicas again; the old ones serve until the new ones are ready",
    )
    .option("--node <node>", "only on this node, by id or address (repeat for more)", collect)
    .option("--failed-only", "only where the replica has failed")
    .option(
      "--memory-only",
      "keep the root filesystem, and fail if it would have to be built again",
    )
    .option("--discard-memory", "a commit gives up its sandbox's memory, and keeps only the files")
    .option("--registry-username <name>", "registry user, for images that must be pulled again")
    .option(
      "--registry-password <password>",
      "registry password; other users of this host can see it",
    )
    .option("--registry-password-stdin", "read the registry password from standard input")
    .option("--registry-password-file <file>", "read the registry password from a file")
    .option("--interval <seconds>", "pause between polls when there is no event stream", seconds)
    .action(async (id: string | undefined, flags: RedoFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const password = await registryPassword(context.io, flags);
        const body: RedoRequest = {
          ...(flags.node === undefined ? {} : { distribution_scope: flags.node }),
          ...(flags.failedOnly === true ? { failed_only: true } : {}),
          ...(flags.memoryOnly === true ? { memory_only: true } : {}),
          ...(flags.discardMemory === true ? { discard_memory: true } : {}),
          ...(flags.registryUsername === undefined
            ? {}
            : { registry_username: flags.registryUsername }),
          ...(password === undefined ? {} : { registry_password: password }),
        };
        const headers = { "idempotency-key": newKey() };
        const job = await client.call("POST /v1/templates/{id}/redo", {
          params: { id: requireTemplateId(id, flags) },
          body,
          headers,
        });
        await showJob(context, client, job, flags);
      }),
    );
}

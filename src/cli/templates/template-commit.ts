/** `tpl commit`: makes a template from a running sandbox. */
import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { pair } from "../kit/create-options.ts";
import {
  hasNetworkFlags,
  needsFile,
  readOldRequest,
  withNetworkFlags,
  type NetworkFlags,
} from "../cubemastercli/request-file.ts";
import { withNetwork } from "../cubemastercli/shell.ts";
import { readLabels, withLabelFile } from "../kit/pair-files.ts";
import { seconds } from "../kit/quantities.ts";
import { readStorageFlags, withStorageFlags, type StorageFlags } from "../kit/storage-flags.ts";
import { newKey, showJob, withWait, type WaitFlags } from "../kit/template-args.ts";

interface CommitFlags extends WaitFlags, NetworkFlags, StorageFlags {
  readonly sandboxId?: string;
  readonly name?: string;
  readonly tag?: string[];
  readonly label?: string[];
  readonly labelFile?: string[];
  readonly node?: string[];
  readonly memory: boolean;
  readonly file?: string;
  readonly requestId?: string;
}

export function registerCommit(group: Command, context: CliContext): void {
  withNetwork(withStorageFlags(withLabelFile(withWait(withJson(group.command("commit"))))), true)
    .description("make a template from the current memory and disk of a running sandbox")
    .argument("[sandbox]", "sandbox id")
    .option("--sandbox-id <id>", "the sandbox, as an option")
    .option("--name <name>", "name of the template; commands accept it in place of the id")
    .option("-t, --tag <tag>", "tag that the template gets when it is ready (repeat)", collect)
    .option("--label <key=value>", "label (repeat for more)", pair)
    .option("--node <id>", "node that gets a replica (repeat for more; default: all)", collect)
    .option(
      "-f, --file <file>",
      "create request for its sandboxes as JSON; - reads standard input (default: its own)",
    )
    .option("--no-memory", "take only the root disk; the sandbox may have volumes")
    .option("--request-id <id>", "repeat a request with the same id to get the same job")
    .option("--interval <seconds>", "pause between polls when there is no event stream", seconds)
    .action(async (sandbox: string | undefined, flags: CommitFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const sandbox_id = sandbox ?? flags.sandboxId;
        if (sandbox_id === undefined) {
          throw new AppError("invalid_request", "sandbox id is required");
        }
        if (flags.file === undefined && hasNetworkFlags(flags)) throw needsFile();
        const body = {
          sandbox_id,
          mode: flags.memory ? undefined : ("filesystem" as const),
          display_name: flags.name,
          tags: flags.tag,
          labels: await readLabels(flags),
          distribution_scope: flags.node,
          ...readStorageFlags(flags),
          create_request:
            flags.file === undefined
              ? undefined
              : withNetworkFlags(await readOldRequest(context.io, flags.file), flags),
          request_id: flags.requestId,
        };
        const headers = { "idempotency-key": newKey() };
        const job = await client.call("POST /v1/templates/commit", { body, headers });
        await showJob(context, client, job, flags);
      }),
    );
}

/** Commands of `cubemastercli` that make templates. */
import { Option, type Command } from "commander";
import { collect } from "../kit/context.ts";
import { addCreateFlags, createRequest, type CreateFlags } from "../kit/create-options.ts";
import { seconds } from "../kit/quantities.ts";
import { newKey } from "../kit/template-args.ts";
import { envelope, jobResponse, templateResponse } from "./responses.ts";
import { assertReady, follow, jobDetails, watchJobLines } from "./jobs.ts";
import {
  hasNetworkFlags,
  needsFile,
  readOldRequest,
  withFlags,
  withNetworkFlags,
  type NetworkFlags,
  type RequestFlags,
} from "./request-file.ts";
import { command, required, withNetwork, type CubeShell } from "./shell.ts";
import { writeTemplate } from "./templates.ts";

const DEFAULT_PROBE_PATH = "/health";

interface WaitFlags {
  readonly json?: boolean;
  readonly detach?: boolean;
  readonly wait?: boolean;
  readonly interval?: number;
}

const withDetach = (command: Command): Command =>
  command
    .option("--detach", "return at once")
    .option("--wait", "wait until the job ends")
    .addOption(new Option("--no-wait", "the same as --detach").hideHelp())
    .option("--interval <time>", "polling interval", seconds, 2);

const isDetached = ({ detach, wait }: WaitFlags): boolean => detach === true || wait === false;

const newKeyHeader = () => ({ "idempotency-key": newKey() });

type FromImage = CreateFlags & WaitFlags & { readonly alias?: string };

/** Only a port that was named is probed. */
async function fromImageRequest(
  { context: { io } }: CubeShell,
  flags: FromImage,
  command: Command,
) {
  const isGiven = command.getOptionValueSource("writableLayerSize") !== "default";
  required(isGiven ? flags.writableLayerSize : undefined, "writable-layer-size");
  const name = flags.alias ?? flags.name;
  const path = flags.probePath ?? DEFAULT_PROBE_PATH;
  const body = await createRequest(io, {
    ...flags,
    ...(name === undefined ? {} : { name }),
    ...(flags.probe === undefined ? {} : { probePath: path }),
  });
  if (flags.probe !== undefined) return body;
  const { probe: _probe, ...overrides } = body.container_overrides ?? {};
  return { ...body, container_overrides: overrides };
}

function registerFromImage(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  withDetach(
    addCreateFlags(command(shell, group, "create-from-image", "make a template from an image")),
  )
    .addOption(new Option("--alias <name>", "the same as --name").hideHelp())
    .addOption(new Option("--enable-ivshmem", "accepted without effect").hideHelp())
    .addOption(new Option("--enable-inject-envd", "every sandbox has envd").hideHelp())
    .action(async (flags: FromImage, command: Command) =>
      context.withClient(command, async (client) => {
        const body = await fromImageRequest(shell, flags, command);
        const job = await client.call("POST /v1/templates/from-image", {
          body,
          headers: newKeyHeader(),
        });
        if (flags.json === true) return output.json(envelope({ job: jobResponse(job) }));
        output.details(jobDetails(job));
        if (isDetached(flags)) return;
        assertReady(await follow(shell, client, job.job_id, watchJobLines(output, flags.interval)));
      }),
    );
}

interface CreateOldFlags extends RequestFlags {
  readonly file?: string;
  readonly json?: boolean;
}

function registerCreate(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  withNetwork(command(shell, group, "create", "make a template from a create request"))
    .argument("[file]", "the request as JSON")
    .option("-f, --file <file>", "the request, as a flag")
    .option("--template-version <version>", "version of the template, also as --version", "v2")
    .addOption(new Option("--snapshot-dir <dir>", "accepted without effect").hideHelp())
    .option("--instance-type <type>", "replaces the request's instance type")
    .option("--node <node>", "node that may hold it, by id or address (repeat for more)", collect)
    .action(async (file: string | undefined, flags: CreateOldFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { io } = context;
        const request = await readOldRequest(io, required(flags.file ?? file, "file"));
        const body = withFlags(io, request, flags);
        const made = await client.call("POST /v1/templates", { body, headers: newKeyHeader() });
        if (flags.json === true) output.json(envelope(templateResponse(made)));
        else writeTemplate(output, made);
      }),
    );
}

interface CommitFlags extends NetworkFlags, WaitFlags {
  readonly sandboxId?: string;
  readonly file?: string;
}

function registerCommit(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  const about = "make a template from a running sandbox";
  withNetwork(withDetach(command(shell, group, "commit", about)))
    .argument("[file]", "create request for its sandboxes as JSON (default: the sandbox's own)")
    .option("--sandbox-id <id>", "the sandbox")
    .option("-f, --file <file>", "the create request, as a flag")
    .action(async (given: string | undefined, flags: CommitFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const sandbox_id = required(flags.sandboxId, "sandbox-id");
        const file = flags.file ?? given;
        if (file === undefined && hasNetworkFlags(flags)) throw needsFile();
        const create_request =
          file === undefined
            ? undefined
            : withNetworkFlags(await readOldRequest(context.io, file), flags);
        const body = { sandbox_id, create_request };
        const job = await client.call("POST /v1/templates/commit", {
          body,
          headers: newKeyHeader(),
        });
        const ids = { template_id: job.template_id, build_id: job.job_id };
        if (flags.json === true) return output.json(envelope(ids));
        output.details(Object.entries(ids));
        if (isDetached(flags)) return;
        // Scripts read the ids from these two lines, so print no more lines while waiting.
        const silent = { summarize: () => "", write: () => undefined, interval: flags.interval };
        assertReady(await follow(shell, client, job.job_id, silent));
      }),
    );
}

interface RedoFlags extends WaitFlags {
  readonly templateId?: string;
  readonly node?: string[];
  readonly failedOnly?: boolean;
}

function registerRedo(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  withDetach(command(shell, group, "redo", "make a template's replicas again"))
    .argument("[template]", "id or name")
    .option("--template-id <id>", "the template, as a flag")
    .option("--node <node>", "only on this node, by id or address (repeat for more)", collect)
    .option("--failed-only", "only where the replica has failed")
    .action(async (id: string | undefined, flags: RedoFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const params = { id: required(flags.templateId ?? id, "template-id") };
        const job = await client.call("POST /v1/templates/{id}/redo", {
          params,
          body: {
            distribution_scope: flags.node,
            failed_only: flags.failedOnly,
          },
          headers: newKeyHeader(),
        });
        const waits = flags.wait === true && flags.detach !== true;
        if (flags.json !== true) output.details(jobDetails(job));
        else if (!waits) output.json(envelope({ job: jobResponse(job) }));
        if (!waits) return;
        const watcher = watchJobLines(output, flags.interval);
        const ended = await follow(shell, client, job.job_id, watcher);
        if (flags.json === true) output.json(envelope({ job: jobResponse(ended) }));
        assertReady(ended);
      }),
    );
}

export function registerMaking(group: Command, shell: CubeShell): void {
  registerCreate(group, shell);
  registerFromImage(group, shell);
  registerCommit(group, shell);
  registerRedo(group, shell);
}

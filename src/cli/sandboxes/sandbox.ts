import type { Command } from "commander";
import {
  AppError,
  endText,
  waitsForMemory,
  formatLimits,
  restartText,
  toVolumeFields,
} from "../../domain/core.ts";
import type { SandboxInfo, SandboxPage } from "../../domain/index.ts";
import { registerPublish } from "./sandbox-publish.ts";
import { registerMount } from "./sandbox-mount.ts";
import { pair, positive } from "../kit/create-options.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { addListFlags, wantsScriptTable, type ListFlags } from "../lists/list-flags.ts";
import { type GuestFlags, addGuestFlags, toGuestField } from "./guest-flags.ts";
import {
  addCommandFlags,
  addImageFlags,
  listClientPorts,
  listNodePorts,
  IMAGE_FORMS,
  type CommandFlags,
} from "./run-flags.ts";
import { type Mount, splitMounts } from "../../client/sandboxes/mounts.ts";
import { mountFlag, volumeFlag } from "./mount-flag.ts";
import { explainStart } from "./image-notices.ts";
import { runBatch } from "./sandbox-batch.ts";
import { portsText } from "../lists/cells.ts";
import {
  type EgressFlags,
  addEgressFlags,
  egressRows,
  registerEgress,
  toEgress,
} from "./sandbox-egress.ts";
import { registerStop } from "./sandbox-stop.ts";
import { deleteSandbox } from "../../client/sandboxes/lifecycle.ts";
import { registerCopy } from "./sandbox-copy.ts";
import {
  readLabels,
  readVariables,
  variable,
  withEnvFile,
  withLabelFile,
} from "../kit/pair-files.ts";
import { registerExec, registerLogs } from "./sandbox-exec.ts";
import {
  addLifecycleFlags,
  lifecycleFields,
  registerLifecycle,
  timeoutAfterResume,
  type LifecycleFlags,
} from "./sandbox-lifecycle.ts";
import { addLimitFlags, toLimits, type LimitFlags } from "./sandbox-limits.ts";
import {
  type NetworkFlags,
  addNetworkFlags,
  networkRows,
  registerNetwork,
  toNetworkChange,
  toNetworks,
} from "./sandbox-network.ts";
import {
  addSizeFlags,
  registerResize,
  sizeRows,
  toSizeFields,
  type SizeFlags,
} from "./sandbox-size.ts";
import { registerStats } from "./sandbox-stats.ts";
import { tableWithProjects } from "../kit/owner-text.ts";
import { durableLines } from "../kit/durable-flags.ts";
import { sleepLines } from "../kit/sleep-time.ts";
import { json, lines } from "../kit/table.ts";
import { mountsText } from "./volume.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter sandbox run web
  templatecenter sandbox run web --count 20 --timeout 10m
  templatecenter sandbox list
  templatecenter sandbox exec -it sb-0123456789abcdef01234567 -- sh
  templatecenter sandbox logs -f sb-0123456789abcdef01234567
  templatecenter sandbox info sb-0123456789abcdef01234567
  templatecenter sandbox delete sb-0123456789abcdef01234567
`;

/** `sandbox` and its commands. */
export function registerSandbox(program: Command, context: CliContext): void {
  const group = program
    .command("sandbox")
    .description("start sandboxes, and work with them")
    .addHelpText("before", EXAMPLES);
  registerRun(group, context, { takesImages: false });
  registerExec(group, context);
  registerLogs(group, context);
  registerCopy(group, context);
  registerMount(group, context);
  registerPublish(group, context);
  registerNetwork(group, context);
  registerEgress(group, context);
  registerStop(group, context);
  registerLifecycle(group, context);
  registerResize(group, context);
  registerList(group, context);
  registerStats(group, context);
  withJson(group.command("info"))
    .description("show one sandbox, its problem if it has one, and why it ended")
    .argument("<sandbox>", "sandbox id or name")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const query = { all: true };
        const sandbox = await client.call("GET /v1/sandboxes/{id}", { params: { id }, query });
        context.io.out(flags.json === true ? json(sandbox) : sandboxText(sandbox));
      }),
    );
  group
    .command("delete")
    .alias("rm")
    .description("stop and delete sandboxes")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("-f, --force", "a sandbox that does not exist is no error")
    .action(async (ids: string[], { force }: { force?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        for (const id of ids) {
          await deleteSandbox(client, id, force);
          context.io.out(`sandbox deleted: ${id}\n`);
        }
      }),
    );
}

interface SandboxListFlags extends ListFlags {
  all?: boolean;
  cluster?: boolean;
  node?: string;
  project?: string;
  label?: string[];
  status?: string;
}

export const SANDBOX_FILTERS = "id, name, status, exited, label, template, node, owner, volume";

/** @param scriptTable the table for scripts */
export async function printSandboxes(
  io: CliIo,
  client: Client,
  page: SandboxPage,
  flags: ListFlags,
  scriptTable?: typeof sandboxTable,
): Promise<void> {
  const { fetchTemplates, printList, sandboxView } = await import("../lists/views.ts");
  const isForScript = scriptTable !== undefined && wantsScriptTable(io, flags);
  const showsTemplates = !isForScript && flags.quiet !== true && flags.json !== true;
  const needed = showsTemplates || flags.filter !== undefined ? page.items : [];
  printList(io, sandboxView(await fetchTemplates(client, needed)), page, flags, scriptTable);
  for (const { node_id, reason } of page.unanswered ?? []) {
    io.err(`warning: no response from ${node_id}: ${reason}\n`);
  }
}

function registerList(group: Command, context: CliContext): void {
  addListFlags(withJson(group.command("list").alias("ls")), SANDBOX_FILTERS)
    .description("list the sandboxes of this node, another one, or the cluster")
    .option("-a, --all", "also those that were deleted within the last day, and why")
    .option("--cluster", "those of all nodes")
    .option("--node <name>", "those of that node")
    .option("--project <name>", "only those of this project")
    .option("--label <key=value>", "only those with this label (repeat)", collect)
    .option("--status <status>", "only RUNNING, PAUSED or STOPPED ones, separated by commas")
    .action(async (flags: SandboxListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { all, cluster, node, project, label, status } = flags;
        const query = { all, cluster, node, project, label, status };
        const page = await client.call("GET /v1/sandboxes", { query });
        await printSandboxes(context.io, client, page, flags, sandboxTable);
      }),
    );
}

interface RunFlags
  extends
    GuestFlags,
    LimitFlags,
    NetworkFlags,
    EgressFlags,
    LifecycleFlags,
    SizeFlags,
    CommandFlags {
  hideLocalhost?: true;
  idle?: boolean;
  boot?: boolean;
  id?: string;
  templateId?: string;
  label?: string[];
  labelFile?: string[];
  env?: string[];
  envFile?: string[];
  publicPorts?: boolean;
  volume?: Mount[];
  mount?: Mount[];
  count?: number;
  node?: string;
  nodeLabel?: string[];
}

/** `sandbox run`, or with `takesImages` the program's `run` or `create`. */
export function registerRun(
  group: Command,
  context: CliContext,
  {
    takesImages,
    onlyCreates = false,
  }: { readonly takesImages: boolean; readonly onlyCreates?: boolean },
): void {
  const run = addGuestFlags(addCommandFlags(group.command(onlyCreates ? "create" : "run")));
  if (takesImages) {
    addImageFlags(run)
      .description(
        onlyCreates
          ? "like run, but the command waits for start"
          : "run a command in a new sandbox of an image or template",
      )
      .argument("<image|template>", `a template's name or id, or an image: ${IMAGE_FORMS}`);
  } else {
    run
      .description("start a sandbox from a template's snapshot")
      .argument("[template]", "template id or name")
      .option("--template-id <id>", "the template, as an option");
  }
  addNetworkFlags(
    addEgressFlags(
      addLifecycleFlags(withEnvFile(withLabelFile(addLimitFlags(addSizeFlags(withJson(run)))))),
    ),
  )
    .option("--hide-localhost", "keep the gateway from servers that listen only on its loopback")
    .option("--clear-http", "start without the HTTP rules and the proxy of the snapshot")
    .argument("[command...]", "the command and its arguments; the sandbox stops when it ends")
    .option(
      "-n, --count <number>",
      "start this many over the cluster, and print each id; with --name: NAME-1, NAME-2, …",
      positive,
    )
    .option("--id <id>", "id of the sandbox (default: a new one)")
    .option("-l, --label <key=value>", "label (repeat)", pair)
    .option("-e, --env <key=value>", "variable; KEY alone takes this shell's (repeat)", variable)
    .option(
      "--node <name>",
      "the only node that may start it; any: a node with a low load (default: this node if it can)",
    )
    .option("--node-label <key=value>", "label that its node must have (repeat)", pair)
    .option("--idle", "leave out the command of a template that starts without a boot")
    .option("--boot", "boot from the disk of a snapshot or template, without its memory")
    .option("--public-ports", "its ports need no token")
    .option(
      "-v, --volume <name:/folder[:ro]>",
      "volume, or a ./folder or file of this machine; with :share, other sandboxes may write to the volume too (repeat)",
      volumeFlag,
    )
    .option(
      "--mount <fields>",
      "as [type=bind,]source=NAME,target=/FOLDER[,readonly][,share][,nocopy] (repeat)",
      mountFlag,
    )
    .option(
      "--network <name>",
      "private network (repeat); none denies all outgoing traffic",
      collect,
    )
    .option("--secret <name[=variable]>", "secret whose placeholder it gets (repeat)", collect)
    .option("--network-alias <name>", "further name in its private networks (repeat)", collect)
    .option("--link <name:alias>", "its own name for another member (repeat)", collect)
    .option("--name-server", "names come from 127.0.0.11, and eth0 has the network's address")
    .action(
      async (template: string | undefined, argv: string[], flags: RunFlags, command: Command) =>
        context.withClient(command, async (client) => {
          const template_id = template ?? flags.templateId;
          if (template_id === undefined) throw new AppError("template_id_required");
          const env = await readVariables(context.io, flags);
          const { volumes, folders } = splitMounts([
            ...(flags.volume ?? []),
            ...(flags.mount ?? []),
          ]);
          const body = {
            template_id,
            sandbox_id: flags.id,
            env: env === undefined ? undefined : Object.fromEntries(env),
            network: toNetworkChange(flags),
            labels: await readLabels(flags),
            public_ports: flags.publicPorts,
            hide_localhost: flags.hideLocalhost,
            ...toVolumeFields(
              volumes.map((volume) => ({ ...volume, ...(takesImages && { create: {} }) })),
            ),
            networks: toNetworks(flags),
            egress: toEgress(flags),
            limits: toLimits(flags),
            guest: toGuestField(flags, folders),
            ...toSizeFields(flags),
            // As with docker, a command takes the place of the template's, where that is possible.
            idle: argv.length > 0 || flags.idle,
            boot: flags.boot,
            ports: listNodePorts(flags),
            node: flags.node,
            node_labels: await readLabels({ label: flags.nodeLabel }),
            ...lifecycleFields(flags),
          };
          const { rm, detach, quiet, interactive, tty, user, workdir } = flags;
          const usesDockerFlag =
            (rm ?? detach ?? quiet ?? interactive ?? tty ?? user ?? workdir) !== undefined;
          const usesThisMachine = folders.length + listClientPorts(flags).length > 0;
          if (takesImages || argv.length > 0 || usesDockerFlag || usesThisMachine) {
            const { runInSandbox } = await import("./run-command.ts");
            return runInSandbox(context, client, {
              request: body,
              folders,
              argv,
              flags,
              takesImages,
              onlyCreates,
            });
          }
          const { count, json: isJson = false } = flags;
          if (count !== undefined) return runBatch(context.io, client, { ...body, count }, isJson);
          const start = client.call("POST /v1/sandboxes", {
            body,
            // A start without the snapshot's memory waits for a boot.
            silenceMs: 0,
          });
          const made = await explainStart(context.io, client, body.template_id, start);
          context.io.out(isJson ? json(made) : sandboxText(made));
        }),
    );
}

const sandboxText = (sandbox: SandboxInfo): Output =>
  lines([
    ["sandbox_id", sandbox.sandbox_id],
    ["name", sandbox.name],
    ["project", sandbox.project],
    ["template_id", sandbox.template_id],
    ["node_id", sandbox.node_id],
    ["status", sandbox.status],
    ["note", sandbox.note],
    ["pause_reason", sandbox.pause_reason],
    ["end", sandbox.end && `${endText(sandbox.end)}, at ${sandbox.end.at}`],
    ["end_at", sandbox.end_at],
    ["timeout", timeoutAfterResume(sandbox)],
    [
      "idle_timeout",
      sandbox.idle_timeout_s === undefined ? undefined : `${sandbox.idle_timeout_s} s`,
    ],
    ["idle_end_at", sandbox.idle_end_at],
    ["delete_when", sandbox.delete_when],
    [
      "delete_after",
      sandbox.delete_after_s === undefined ? undefined : `${sandbox.delete_after_s} s`,
    ],
    ["restart", restartText(sandbox)],
    ["restart_error", sandbox.restart_error],
    ["started_by", sandbox.started_by],
    ["paused_until", sandbox.paused_until],
    ...sleepLines(sandbox),
    ...durableLines(sandbox),
    ["asleep_since", sandbox.asleep_since],
    ["pid", sandbox.pid],
    ["trace_id", sandbox.trace_id],
    ["ports", portsText(sandbox)],
    ["public_ports", sandbox.public_ports],
    ["hide_localhost", sandbox.hide_localhost],
    ["volumes", mountsText(sandbox.volumes)],
    ["mounts", mountsText(sandbox.mounts, "share")],
    ...sizeRows(sandbox),
    ["limits", formatLimits(sandbox.limits) || undefined],
    [
      "requested_limits",
      sandbox.requested_limits && (formatLimits(sandbox.requested_limits) || "none"),
    ],
    ...networkRows(sandbox),
    ...egressRows(sandbox),
    ...Object.entries(sandbox.timings).map(
      ([step, ms]) => [step, Math.round(ms * 10) / 10] as const,
    ),
  ]);

const sandboxNote = ({
  note,
  end,
  asleep_since,
  pause_reason,
  stale_copy_of,
}: SandboxInfo): string | undefined =>
  note ??
  (stale_copy_of && `stale copy of ${stale_copy_of}: inspect it, then delete it`) ??
  (end && endText(end)) ??
  (waitsForMemory({ asleep_since, pause_reason }) ? "waits for memory" : asleep_since && "asleep");

/** The table has columns of names and notes only when a sandbox has one. */
function sandboxTable(items: readonly SandboxInfo[]): Output {
  const hasNames = items.some(({ name }) => name !== undefined);
  const hasNotes = items.some((sandbox) => sandboxNote(sandbox) !== undefined);
  return tableWithProjects(
    [
      ...[
        "SANDBOX_ID",
        ...(hasNames ? ["NAME"] : []),
        "TEMPLATE_ID",
        "STATUS",
        "NODE_ID",
        "PORTS",
        "CREATED_AT",
        "STARTED_BY",
      ],
      ...(hasNotes ? ["NOTE"] : []),
    ],
    items.map((sandbox) => [
      sandbox.sandbox_id,
      ...(hasNames ? [sandbox.name ?? ""] : []),
      sandbox.template_id,
      sandbox.unreachable === true ? "UNREACHABLE" : sandbox.status,
      sandbox.node_id,
      portsText(sandbox),
      sandbox.created_at,
      sandbox.started_by ?? "",
      ...(hasNotes ? [sandboxNote(sandbox) ?? ""] : []),
    ]),
    items,
  );
}

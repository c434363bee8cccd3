/** Commands and flags for a sandbox's lifecycle: timeout, pause, resume, start and fork. */
import type { Command } from "commander";
import { AppError, isErrorCode } from "../../domain/core.ts";
import type { SandboxInfo, RunSandboxRequest } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { pair, positive } from "../kit/create-options.ts";
import { recoveryText } from "../kit/durable-flags.ts";
import { readLabels } from "../kit/pair-files.ts";
import { platformOption } from "../kit/shared-flags.ts";
import { orWord, wholeSeconds } from "../kit/quantities.ts";
import { sleepTime } from "../kit/sleep-time.ts";
import { json } from "../kit/table.ts";
import { registerMove } from "./move.ts";
import { registerRecover } from "./recover.ts";
import { changeSandbox } from "../../client/sandboxes/lifecycle.ts";

/** Accepts a duration, or `none`. */
const timeoutOrNone = orWord(wholeSeconds, "none", null);

export interface LifecycleFlags {
  readonly name?: string;
  readonly timeout?: number;
  readonly onTimeout?: RunSandboxRequest["on_timeout"];
  readonly autoResume?: boolean;
  readonly restart?: string;
  readonly diskSync?: boolean;
  readonly platform?: string;
  readonly sleepAfter?: number;
  readonly durable?: boolean;
  readonly checkpointEvery?: number;
}

export const addLifecycleFlags = (command: Command): Command =>
  command
    .option("--name <name>", "name that can be used instead of the id")
    .option("--timeout <time>", "ends it after this time: 90s, 15m, 1h30m, 1d", wholeSeconds)
    .option("--on-timeout <action>", "delete (default), or pause, which keeps its memory")
    .option("--auto-resume", "resumes it when it is paused and somebody uses it")
    .option(
      "--restart <policy>",
      "starts it again: no (default), on-failure[:N], always or unless-stopped",
    )
    .option("--disk-sync", "what it has synced survives a power cut (default)")
    .addOption(platformOption("of the sandbox (default: its node's)"))
    .option("--no-disk-sync", "its syncs return at once, and a power cut may damage its disk")
    .option(
      "--sleep-after <time>",
      "ends its process after this idle time, until its next use; never: it stays awake",
      sleepTime,
    )
    .option("--durable", "copies each pause to another node, so that it outlives this one")
    .option("--no-durable", "overrules the default of its template or project")
    .option(
      "--checkpoint-every <time>",
      "makes it durable, and also copies it at this interval while it runs; or never",
      sleepTime,
    );

/** The fields of a start request that the flags give. */
export const lifecycleFields = ({
  name,
  timeout,
  onTimeout,
  autoResume,
  restart,
  diskSync,
  platform,
  sleepAfter,
  durable,
  checkpointEvery,
}: LifecycleFlags) => ({
  name,
  timeout_s: timeout,
  on_timeout: onTimeout,
  auto_resume: autoResume,
  restart,
  disk_sync: diskSync,
  platform,
  sleep_after_s: sleepAfter,
  durable,
  checkpoint_every_s: checkpointEvery,
});

/** The time of a paused sandbox stands still. */
export const timeoutAfterResume = ({ status, timeout_s }: SandboxInfo): string | undefined =>
  status === "PAUSED" && timeout_s !== undefined ? `${timeout_s} s after it is resumed` : undefined;

function timeoutText(sandbox: SandboxInfo): string {
  const pauses = sandbox.on_timeout === "pause";
  if (sandbox.end_at !== undefined) return `${pauses ? "is paused" : "ends"} at ${sandbox.end_at}`;
  const later = timeoutAfterResume(sandbox);
  if (later === undefined) return "has no end";
  return `is paused, and ${pauses ? "is paused again" : "ends"} ${later}`;
}

export function registerLifecycle(group: Command, context: CliContext): void {
  const { io } = context;
  group
    .command("timeout")
    .description("set when a sandbox is deleted, or paused if it has --on-timeout pause")
    .argument("<sandbox>", "sandbox id or name")
    .argument(
      "<time>",
      "time from now, such as 90s, 15m, 1h30m or 1d; none removes the timeout",
      timeoutOrNone,
    )
    .action(async (id: string, timeout_s: number | null, _flags: unknown, command: Command) => {
      await context.withClient(command, async (client) => {
        const sandbox = await client.call("PUT /v1/sandboxes/{id}/timeout", {
          params: { id },
          body: { timeout_s },
        });
        io.out(`${id} ${timeoutText(sandbox)}\n`);
      });
    });
  registerPause(group, context);
  registerResume(group, context);
  group
    .command("start")
    .description("boot stopped sandboxes from their disks")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("--timeout <time>", "time from now until they end: 90s, 15m, 1h30m, 1d", wholeSeconds)
    .option("--idle", "leave out their own command, for example because it fails")
    .action(async (ids: string[], flags: { timeout?: number; idle?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        for (const id of ids) {
          await changeSandbox(client, id, "start", { timeout_s: flags.timeout, idle: flags.idle });
          io.out(`sandbox started: ${id}\n`);
        }
      }),
    );
  registerFork(group, context);
  registerMove(group, context, "sandbox");
  registerRecover(group, context);
}

export function registerPause(group: Command, context: CliContext): void {
  const { io } = context;
  group
    .command("pause")
    .description("save sandboxes with their memory, and end their processes on this host")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("--no-memory", "keeps only their disks, from which a resume boots them")
    .action(async (ids: string[], { memory }: { memory: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        for (const id of ids) {
          await changeSandbox(client, id, "pause", memory ? {} : { mode: "filesystem" });
          io.out(`sandbox paused: ${id}\n`);
        }
      }),
    );
}

export function registerResume(group: Command, context: CliContext): void {
  const { io } = context;
  group
    .command("resume")
    .alias("unpause")
    .description("let paused sandboxes continue where they were paused")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("--timeout <time>", "time from now until they end: 90s, 15m, 1h30m, 1d", wholeSeconds)
    .option("--boot", "boots them from their disks, without their memory")
    .action(
      async (
        ids: string[],
        { timeout, boot }: LifecycleFlags & { boot?: true },
        command: Command,
      ) =>
        context.withClient(command, async (client) => {
          for (const id of ids) {
            const sandbox = await changeSandbox(client, id, "resume", { timeout_s: timeout, boot });
            const recovery = recoveryText(sandbox);
            io.out(`sandbox resumed: ${id}${recovery === undefined ? "" : ` (${recovery})`}\n`);
          }
        }),
    );
}

interface ForkFlags {
  readonly count?: number;
  readonly timeout?: number;
  readonly label?: string[];
  readonly json?: boolean;
}

export function registerFork(group: Command, context: CliContext): void {
  const { io } = context;
  withJson(group.command("fork"))
    .description("start copies of a running sandbox, with its memory and disk")
    .argument("<sandbox>", "sandbox id or name")
    .option("-n, --count <number>", "how many (default: 1)", positive)
    .option(
      "--timeout <time>",
      "ends each copy after this time (default: as the sandbox)",
      wholeSeconds,
    )
    .option("--label <key=value>", "label of the copies (repeat)", pair)
    .action(async (id: string, flags: ForkFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { count, timeout: timeout_s, label } = flags;
        const body = { count, timeout_s, labels: await readLabels({ label }) };
        const { items } = await changeSandbox(client, id, "fork", body);
        if (flags.json === true) io.out(json({ items }));
        else for (const { sandbox } of items) if (sandbox) io.out(`${sandbox.sandbox_id}\n`);
        const failed = items.flatMap(({ error }) => error ?? []);
        const [first] = failed;
        if (first === undefined) return;
        const what = `${failed.length} of ${items.length} copies did not start: ${first.detail}`;
        throw new AppError(isErrorCode(first.code) ? first.code : "internal", what);
      }),
    );
}

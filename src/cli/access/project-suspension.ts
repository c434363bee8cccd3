/** `project suspend` and `project resume`. */
import type { Command } from "commander";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import type { SuspensionReport } from "../../domain/index.ts";
import { TIMED_OUT } from "../cluster/evacuation.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { wholeSeconds } from "../kit/quantities.ts";
import { json } from "../kit/table.ts";

interface Flags {
  readonly json?: boolean;
  readonly reason?: string;
  readonly timeout?: number;
}

/** The daemon sends nothing while it waits for the nodes. */
const toSilenceMs = ({ timeout = 0 }: Flags): number => (timeout + 60) * 1_000;

/** @throws ExitCode unless all nodes have confirmed */
function printReport(io: CliIo, report: SuspensionReport, flags: Flags): void {
  const { project, nodes, confirmed } = report;
  const state = project.suspended === undefined ? "resumed" : "suspended";
  io.out(flags.json === true ? json(report) : `project ${project.name} is ${state}\n`);
  for (const { node_id, reason, sandboxes } of nodes) {
    for (const { sandbox_id, problem } of sandboxes)
      io.err(`warning: sandbox ${sandbox_id} on ${node_id}: ${problem}\n`);
    if (reason !== undefined) io.err(`error: node ${node_id} has not confirmed: ${reason}\n`);
  }
  if (confirmed) return;
  io.err("hint: each node follows as soon as it can; repeat the command to wait for that\n");
  throw new ExitCode(TIMED_OUT);
}

export function registerSuspension(group: Command, context: CliContext): void {
  const add = (verb: string, description: string) =>
    withJson(group.command(verb))
      .description(description)
      .argument("<name>", "its name, as `project list` shows it")
      .option(
        "--timeout <time>",
        "stop waiting for the nodes after this time, with exit code 7; default: 30s",
        wholeSeconds,
      );
  add("suspend", "pause a project's sandboxes, close its ports and refuse its tokens")
    .option("--reason <text>", "a note for operators; the project never sees it")
    .action(async (name: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const request = {
          params: { name },
          body: { reason: flags.reason, timeout_s: flags.timeout },
          silenceMs: toSilenceMs(flags),
        };
        printReport(
          context.io,
          await client.call("POST /v1/projects/{name}/suspend", request),
          flags,
        );
      }),
    );
  add("resume", "end a suspension, and continue the sandboxes that it has paused").action(
    async (name: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const request = {
          params: { name },
          body: { timeout_s: flags.timeout },
          silenceMs: toSilenceMs(flags),
        };
        printReport(
          context.io,
          await client.call("POST /v1/projects/{name}/resume", request),
          flags,
        );
      }),
  );
}

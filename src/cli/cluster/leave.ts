/** `cluster leave`. */
import { Option, type Command } from "commander";
import { AppError, DEFAULT_LEAVE_TIMEOUT_S, isAppError } from "../../domain/core.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import type { CliContext } from "../kit/context.ts";
import { wholeSeconds } from "../kit/quantities.ts";
import { progressText } from "./evacuation.ts";

interface LeaveFlags {
  readonly force?: boolean;
  readonly acceptDataLoss?: boolean;
  readonly move?: boolean;
  readonly timeout?: number;
}

const POLL_MS = 500;
/** A daemon that has just left does not serve while it restarts. */
const RESTART_MS = 15_000;
/** After the timeout the node still hands over its vote, or completes its last step. */
const LAST_STEP_MS = 120_000;

async function isClustered(io: CliIo, client: Client): Promise<boolean> {
  const deadline = io.clock.monotonic() + RESTART_MS;
  for (; ; await io.clock.sleep(POLL_MS)) {
    try {
      return (await client.call("GET /v1/cluster")).clustered;
    } catch (error) {
      const mayRestart =
        isAppError(error, "daemon_unreachable") || isAppError(error, "daemon_draining");
      if (!mayRestart || io.clock.monotonic() > deadline) throw error;
    }
  }
}

/** Prints each change of the counts, and each obstacle once, until the signal aborts. */
async function showProgress(io: CliIo, client: Client, signal: AbortSignal): Promise<void> {
  const told = new Set<string>();
  const params = { id: "self" };
  for (;;) {
    await io.clock.sleep(POLL_MS, { signal });
    const reading = client.call("GET /v1/nodes/{id}/contents", { params, signal });
    const contents = await reading.catch(() => undefined);
    signal.throwIfAborted();
    const lines = (contents?.leaving?.obstacles ?? []).map((reason) => `waiting: ${reason}`);
    if (contents?.evacuation?.is_active === true) lines.unshift(progressText(contents));
    for (const line of lines.filter((line) => !told.has(line))) io.err(`${line}\n`);
    for (const line of lines) told.add(line);
  }
}

async function moveAndLeave(io: CliIo, client: Client, timeout_s: number): Promise<void> {
  const ended = new AbortController();
  const progress = showProgress(io, client, ended.signal).catch(() => undefined);
  try {
    const silenceMs = timeout_s * 1_000 + LAST_STEP_MS;
    await client.call("POST /v1/cluster/leave", { query: { move: true, timeout_s }, silenceMs });
  } finally {
    ended.abort();
    await progress;
  }
}

export function registerLeave(group: Command, context: CliContext): void {
  const { io } = context;
  group
    .command("leave")
    .description("hand over this node's work, and leave the cluster")
    .addHelpText(
      "after",
      "\nThe node keeps its snapshots of sandboxes, or everything if it was the last member.",
    )
    .addOption(
      new Option(
        "--move",
        "first drain this node, and move its sandboxes, volumes and other data away; safe to repeat",
      ).conflicts(["force", "acceptDataLoss"]),
    )
    .option(
      "--timeout <time>",
      "with --move: give up after this time, with exit code 7 (default: 1h)",
      wholeSeconds,
    )
    .option(
      "--force",
      "leave without a quorum, when the other nodes are lost for good; keeps all data",
    )
    .option(
      "--accept-data-loss",
      "even if the cluster loses sandboxes, volumes, or snapshots and templates that only this node has",
    )
    .action(async (flags: LeaveFlags, command: Command) => {
      const { move = false, timeout, force, acceptDataLoss: accept_data_loss } = flags;
      if (timeout !== undefined && !move) {
        throw new AppError("invalid_request", "--timeout needs --move");
      }
      await context.withClient(command, async (client) => {
        const wasMember = !move || (await isClustered(io, client));
        if (move) await moveAndLeave(io, client, timeout ?? DEFAULT_LEAVE_TIMEOUT_S);
        else await client.call("POST /v1/cluster/leave", { query: { force, accept_data_loss } });
        io.out(
          wasMember
            ? "this node has left the cluster; the daemon restarts on its own\n"
            : "this node is in no cluster, and has no sandboxes and no volumes\n",
        );
      });
    });
}

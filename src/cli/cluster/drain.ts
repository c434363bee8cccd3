/** `cluster drain` and `cluster undrain`. */
import type { Command } from "commander";
import {
  AppError,
  contentsSummary,
  formatBytes,
  hasContents,
  isEmptied,
  runningContents,
} from "../../domain/core.ts";
import type { NodeContents } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { seconds } from "../kit/quantities.ts";
import { json, table } from "../kit/table.ts";
import { evacuationError, followEvacuation, TIMED_OUT } from "./evacuation.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface DrainFlags {
  readonly move?: boolean;
  readonly wait?: boolean;
  readonly runningOnly?: boolean;
  readonly timeout?: number;
  readonly json?: boolean;
}

const POLL_MS = 1_000;

const readContents = async (client: Client, id: string): Promise<NodeContents> =>
  await client.call("GET /v1/nodes/{id}/contents", { params: { id } });

const isDrained = async (client: Client, id: string): Promise<boolean> =>
  (await client.call("GET /v1/nodes/{id}", { params: { id } })).drained;

/** Returns the node's id. */
async function setDrained(
  client: Client,
  given: string,
  body: { drained: boolean; move?: true },
): Promise<string> {
  const { node_id: self } = await client.call("GET /v1/nodes/self");
  const id = given === "self" ? self : given;
  await client.call("POST /v1/nodes/{id}/drain", { params: { id }, body });
  return id;
}

function contentsText(contents: NodeContents): Output {
  const { node_id, responds, sandboxes, volumes } = contents;
  const summary = contentsSummary(contents);
  const head = responds
    ? `${node_id} still has ${summary}`
    : `${node_id} does not respond; when it was last heard, it had ${summary}`;
  if (!hasContents(contents)) return responds ? "" : `${head}\n`;
  const sandboxTable = table(
    ["SANDBOX_ID", "NAME", "STATUS", "PROJECT", "STARTED_BY", "ENDS_AT"],
    sandboxes.map(({ sandbox_id, name, status, project, started_by, end_at }) =>
      [sandbox_id, name, status, project, started_by, end_at].map((cell) => cell ?? ""),
    ),
  );
  const volumeTable = table(
    ["VOLUME", "PROJECT", "SIZE"],
    volumes.map(({ name, project = "", size_bytes }) => [name, project, formatBytes(size_bytes)]),
  );
  return [
    `${head}:\n`,
    sandboxes.length > 0 ? sandboxTable : "",
    volumes.length > 0 ? volumeTable : "",
  ];
}

/** @throws ExitCode at the timeout; AppError wrong_status if somebody ends the drain */
async function waitUntilEmpty(
  io: CliIo,
  client: Client,
  first: NodeContents,
  { runningOnly, timeout = Infinity }: DrainFlags,
  deadline: number,
): Promise<NodeContents> {
  const { node_id: id } = first;
  let told = "";
  for (let contents = first; ; contents = await readContents(client, id)) {
    const left = runningOnly === true ? runningContents(contents) : contents;
    if (isEmptied(left)) return contents;
    // The node itself may not have heard of the drain yet.
    if (!contents.drained && !(await isDrained(client, id))) {
      throw new AppError("wrong_status", `${id} is no longer drained`);
    }
    const state = !left.responds
      ? "does not respond"
      : `has ${hasContents(left) ? contentsSummary(left) : "work under way"}`;
    if (state !== told) io.err(`waiting: ${id} ${state}\n`);
    told = state;
    const leftMs = deadline - io.clock.monotonic();
    if (leftMs <= 0) {
      io.err(`error: ${id} ${state} after ${timeout} s; it stays drained\n`);
      throw new ExitCode(TIMED_OUT);
    }
    await io.clock.sleep(Math.min(POLL_MS, leftMs));
  }
}

export function registerDrain(group: Command, context: CliContext): void {
  const { io } = context;
  withJson(group.command("drain"))
    .description(
      "give a node no new sandboxes, volumes, templates or leadership, and list what remains on it",
    )
    .argument("[node]", "node id", "self")
    .option(
      "--move",
      "move its sandboxes and volumes away, copy the snapshots that only it has, and wait for that",
    )
    .option("--wait", "wait until the node has no sandboxes and no volumes")
    .option("--running-only", "wait only for running sandboxes: the rest survives a reboot")
    .option("--timeout <time>", "stop waiting after this time, with exit code 7: 90s, 15m", seconds)
    .action(async (given: string, flags: DrainFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const isJson = flags.json === true;
        const id = await setDrained(client, given, {
          drained: true,
          ...(flags.move && { move: true }),
        });
        if (!isJson) io.out(`${id} is drained\n`);
        const deadline = io.clock.monotonic() + (flags.timeout ?? Infinity) * 1_000;
        const read = () => readContents(client, id);
        const isMoving = flags.move === true;
        const contents = isMoving ? await followEvacuation(io, read, deadline) : await read();
        if (!isJson) io.out(contentsText(contents));
        const timed = isMoving ? undefined : flags.timeout;
        const waits = (flags.wait ?? flags.runningOnly ?? timed) !== undefined;
        const last = waits ? await waitUntilEmpty(io, client, contents, flags, deadline) : contents;
        if (isJson) io.out(json(last));
        const isLeft = hasContents(last) || (last.evacuation?.failed.length ?? 0) > 0;
        if (isMoving && !waits && isLeft) throw evacuationError(last);
        if (isJson || !(waits || isMoving)) return;
        io.out(`${id} ${hasContents(last) ? "runs no sandboxes" : "is empty"}\n`);
      }),
    );
  group
    .command("undrain")
    .description("end a drain")
    .argument("[node]", "node id", "self")
    .action(async (given: string, _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        io.out(`${await setDrained(client, given, { drained: false })} is no longer drained\n`);
      }),
    );
}

/** `cluster`: status, leaders, swarms, token(s), revoke, join, leave, remove, drain, undrain. */
import type { Command } from "commander";
import { AppError, isAppError, joinTokenState } from "../../domain/core.ts";
import type { SwarmView } from "../../domain/index.ts";
import { leadersText, lossesText, reachText, statusText, swarmsText } from "./cluster-text.ts";
import { registerDrain } from "./drain.ts";
import { registerLeave } from "./leave.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { wholeSeconds } from "../kit/quantities.ts";
import { json, table } from "../kit/table.ts";

const ACCEPT = "--accept-data-loss";

export function registerCluster(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program.command("cluster").description("create, join, inspect and leave a cluster");
  withJson(group.command("status"))
    .description("show members, quorum, leaders, and records on which nodes disagree")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const view = await client.call("GET /v1/cluster");
        io.out(flags.json === true ? json(view) : statusText(view));
      }),
    );
  withJson(group.command("refused"))
    .description(
      "list records from other nodes that this node could not read; --json has their content",
    )
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const list = await client.call("GET /v1/cluster/refused");
        if (flags.json === true) return io.out(json(list));
        const rows = list.items.map((message) => [
          message.at,
          message.node_id === "" ? message.peer_id : message.node_id,
          message.channel,
          String(message.count),
          String(message.size_bytes),
          message.reason.replaceAll(/\s+/g, " ").slice(0, 120),
        ]);
        io.out(table(["AT", "FROM", "CHANNEL", "COUNT", "BYTES", "REASON"], rows));
      }),
    );
  withJson(group.command("acknowledge"))
    .description("end the reports of what was lost with members, and show them a last time")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const ended = await client.call("DELETE /v1/cluster/losses");
        io.out(flags.json === true ? json(ended) : lossesText(ended.items));
      }),
    );
  registerWork(group, context);
  registerTokens(group, context);
  withJson(group.command("join"))
    .description("join the cluster that made the token")
    .argument("<token>", "the output of `cluster token`; - reads standard input")
    .argument("[rest...]", "the rest of a token that was wrapped")
    .option(
      "--discard",
      "delete this node's own templates, projects, webhooks, networks and secrets",
    )
    .option(ACCEPT, "with --discard: also templates that cannot be rebuilt from an image")
    .action(
      async (
        given: string,
        rest: string[],
        flags: { json?: boolean; discard?: boolean; acceptDataLoss?: boolean },
        command: Command,
      ) => {
        const token = (given === "-" ? await io.readStdin() : [given, ...rest].join(" ")).trim();
        if (token === "") {
          const from = given === "-" ? "standard input is empty" : "the token is blank";
          throw new AppError("join_token_invalid", `${from}: give the output of \`cluster token\``);
        }
        await context.withClient(command, async (client) => {
          const { discard = false, acceptDataLoss: accept_data_loss = false } = flags;
          const body = { token, discard, accept_data_loss };
          const call = client.call("POST /v1/cluster/join", { body });
          const view = await call.catch(withFreePort);
          io.out(
            flags.json === true
              ? json(view)
              : "joined; the daemon restarts as a member of the cluster\n",
          );
        });
      },
    );
  registerNodes(group, context);
}

/**
 * Explains the usual cause of a port conflict: several daemons on one host, all with the default
 * port.
 */
function withFreePort(error: unknown): never {
  if (!isAppError(error, "config_invalid") || !error.message.startsWith("p2p_listen")) throw error;
  const hint =
    "another daemon may use that port: start this one with, for instance, " +
    "--p2p-listen /ip4/0.0.0.0/tcp/7332, or /ip4/127.0.0.1/tcp/7332 for members on this host only";
  throw new AppError(error.code, error.message, { meta: { ...error.meta, hint }, cause: error });
}

/** Commands that show the work of the cluster: `leaders` and `swarms`. */
function registerWork(group: Command, context: CliContext): void {
  const { io } = context;
  withJson(group.command("leaders"))
    .description("show which node leads which template, and since when")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const { leaders } = await client.call("GET /v1/cluster");
        io.out(flags.json === true ? json({ items: leaders }) : leadersText(leaders));
      }),
    );
  withJson(group.command("swarms"))
    .description("show artifacts that are being distributed, and how much of each every node has")
    .option("--all", "include artifacts that every node has in full")
    .action(async (flags: { json?: boolean; all?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const { items } = await client.call("GET /v1/swarms");
        const isListed = ({ nodes }: SwarmView) =>
          flags.all === true || nodes.some(({ complete }) => !complete);
        const listed = items.filter(isListed);
        io.out(flags.json === true ? json({ items: listed }) : swarmsText(listed));
      }),
    );
}

function registerTokens(group: Command, context: CliContext): void {
  const { io } = context;
  withJson(group.command("token"))
    .description("create a join token; it is shown only once")
    .option(
      "--ttl <duration>",
      "lifetime: seconds, or a duration such as 30m, 12h, 7d",
      wholeSeconds,
      3_600,
    )
    .option("--uses <count>", "how many nodes may join with it", "1")
    .action(async (flags: { json?: boolean; ttl: number; uses: string }, command: Command) =>
      context.withClient(command, async (client) => {
        const body = { ttl_seconds: flags.ttl, uses: wholeNumber("--uses", flags.uses) };
        const call = client.call("POST /v1/cluster/join-tokens", { body });
        const made = await call.catch(withFreePort);
        if (flags.json === true) return io.out(json(made));
        // Only the token goes to standard output, so that it can be piped.
        const joins = made.uses_left === 1 ? "one join" : `${made.uses_left} joins`;
        io.err(`valid for ${joins} until ${made.expires_at}; on the other node:\n`);
        io.err("  templatecenter cluster join TOKEN\n");
        io.out(`${made.token}\n`);
        // The token is valid in any case.
        const view = await client.call("GET /v1/cluster").catch(() => undefined);
        if (view !== undefined) io.err(reachText(view));
      }),
    );
  withJson(group.command("tokens"))
    .description("list join tokens")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const { tokens } = await client.call("GET /v1/cluster");
        if (flags.json === true) return io.out(json({ items: tokens }));
        const now = io.clock.now();
        const rows = tokens.map((token) => [
          token.token_id,
          joinTokenState(token, now),
          String(token.uses_left),
          token.expires_at,
        ]);
        io.out(table(["TOKEN_ID", "STATE", "USES_LEFT", "EXPIRES_AT"], rows));
      }),
    );
  group
    .command("revoke")
    .description("revoke a join token")
    .argument("<token-id>", "as `cluster tokens` lists it")
    .action(async (id: string, _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        await client.call("DELETE /v1/cluster/join-tokens/{id}", { params: { id } });
        io.out(`${id} is revoked\n`);
      }),
    );
}

function wholeNumber(option: string, text: string): number {
  if (/^\d{1,9}$/.test(text.trim())) return Number(text);
  throw new AppError("invalid_request", `${option} ${text} is not a whole number`);
}

function registerNodes(group: Command, context: CliContext): void {
  const { io } = context;
  withJson(group.command("connect"))
    .description("connect to a member at its new address; it supplies the addresses of the others")
    .argument("<address>", "HOST, HOST:PORT (default 7331), [IPV6]:PORT or a multiaddr")
    .action(async (address: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const found = await client.call("POST /v1/cluster/connect", { body: { address } });
        io.out(flags.json === true ? json(found) : `connected to ${found.node_id}\n`);
      }),
    );
  registerLeave(group, context);
  group
    .command("remove")
    .description("remove another node, running or not, from the cluster")
    .argument("<node>", "node id")
    .option(
      ACCEPT,
      "even if the cluster loses sandboxes, volumes, or snapshots and templates that only it has",
    )
    .action(async (id: string, flags: { acceptDataLoss?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const query = { accept_data_loss: flags.acceptDataLoss };
        await client.call("DELETE /v1/nodes/{id}", { params: { id }, query });
        io.out(`${id} is no longer a member\n`);
      }),
    );
  registerDrain(group, context);
}

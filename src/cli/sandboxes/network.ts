/** `network`: private networks between sandboxes. */
import type { Command } from "commander";
import { qualifiedName } from "../../domain/core.ts";
import type { NetworkRecord } from "../../domain/index.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { positive } from "../kit/create-options.ts";
import { json, lines, table } from "../kit/table.ts";
import { type ListFlags, addListFlags } from "../lists/list-flags.ts";
import type { Client } from "../../client/api/client.ts";
import { parseLink } from "../../client/sandboxes/docker-values.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface CreateFlags {
  internal?: true;
  subnet?: string;
  ipRange?: string;
  gateway?: string;
  reserve?: string[];
  mtu?: number;
  json?: true;
}
interface ConnectFlags {
  alias?: string[];
  ip?: string;
  link?: string[];
  nameServer?: true;
}

const EXAMPLES = `
Examples:
  templatecenter network create shop
  templatecenter run -d --network shop --network-alias db redis:8
  templatecenter network fork shop --count 3
`;

const nameLine = ({ project, name }: NetworkRecord): string => `${qualifiedName(project, name)}\n`;

const networkText = (network: NetworkRecord): Output => [
  lines([
    ["name", network.name],
    ["project", network.project],
    ["subnet", network.subnet],
    ["ip_range", network.ip_range],
    ["gateway", network.gateway],
    ["reserved", network.reserved && Object.values(network.reserved).join(", ")],
    ["mtu", network.mtu],
    ["internal", network.internal],
    ["forked_from", network.forked_from],
    ["not_copied", network.not_copied?.join(", ")],
    ["created_at", network.created_at],
  ]),
  table(
    ["SANDBOX_ID", "NODE_ID", "ADDRESS", "NAMES"],
    network.members.map(({ sandbox_id, node_id, address, name, hostname, aliases }) => [
      sandbox_id,
      node_id,
      address,
      [name ?? [], hostname ?? [], aliases].flat().join(","),
    ]),
  ),
];

const networkTable = (items: readonly NetworkRecord[]): Output =>
  table(
    ["NAME", "SUBNET", "INTERNAL", "SANDBOXES", "CREATED_AT"],
    items.map((network) => [
      qualifiedName(network.project, network.name),
      network.subnet,
      String(network.internal),
      String(network.members.length),
      network.created_at,
    ]),
  );

async function deleteWithSandboxes(client: Client, name: string): Promise<void> {
  const query = { with_sandboxes: true };
  await client.call("DELETE /v1/networks/{name}", { params: { name }, query, silenceMs: 0 });
}

export function registerNetworks(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("network")
    .description("private networks between sandboxes")
    .addHelpText("before", EXAMPLES);

  withJson(group.command("create"))
    .description("create a network, and print its name")
    .argument("<name>")
    .option("--internal", "sandboxes that start only in such networks reach nothing outside them")
    .option("--subnet <cidr>", "its addresses (default: a free /24 of 10.88.0.0/13)")
    .option("--ip-range <cidr>", "the part of the subnet for members that choose no address")
    .option("--gateway <address>", "the address of published ports' clients (default: the first)")
    .option("--reserve <address>", "an address that no member gets (repeat)", collect)
    .option("--mtu <bytes>", "size of its packets (default: 65000)", positive)
    .action((name: string, flags: CreateFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { internal, subnet, ipRange: ip_range, gateway, mtu } = flags;
        const reserved =
          flags.reserve && Object.fromEntries(flags.reserve.map((address) => [address, address]));
        const body = { name, internal, subnet, ip_range, gateway, reserved, mtu };
        io.out((flags.json ? json : nameLine)(await client.call("POST /v1/networks", { body })));
      }),
    );

  addListFlags(withJson(group.command("list").alias("ls")), "name")
    .description("list the networks")
    .action((flags: ListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { printList, NETWORK_VIEW } = await import("../lists/views.ts");
        printList(io, NETWORK_VIEW, await client.call("GET /v1/networks"), flags, networkTable);
      }),
    );

  withJson(group.command("info").alias("inspect"))
    .description("show a network, with the addresses and names of its sandboxes")
    .argument("<name>")
    .action((name: string, flags: { json?: true }, command: Command) =>
      context.withClient(command, async (client) =>
        io.out(
          (flags.json ? json : networkText)(
            await client.call("GET /v1/networks/{name}", { params: { name } }),
          ),
        ),
      ),
    );

  group
    .command("delete")
    .alias("rm")
    .description("delete networks")
    .argument("<names...>")
    .option("--with-sandboxes", "first delete their sandboxes, with their disks")
    .action((names: string[], flags: { withSandboxes?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        for (const name of names) {
          if (flags.withSandboxes) await deleteWithSandboxes(client, name);
          else await client.call("DELETE /v1/networks/{name}", { params: { name }, silenceMs: 0 });
          io.out(`network deleted: ${name}\n`);
        }
      }),
    );

  registerMembers(group, context);
  registerEnvironment(group, context);
}

function registerMembers(group: Command, context: CliContext): void {
  group
    .command("connect")
    .description("add a sandbox to a network, and print its address")
    .argument("<name>")
    .argument("<sandbox>", "sandbox id or name")
    .option("--alias <name>", "further name (repeat)", collect)
    .option("--ip <address>", "its address (default: the first free address)")
    .option("--link <name:alias>", "its own name for another member (repeat)", collect)
    .option("--name-server", "names come from 127.0.0.11, and eth0 has the network's address")
    .action((name: string, id: string, flags: ConnectFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const body = {
          aliases: flags.alias,
          address: flags.ip,
          links: flags.link?.map(parseLink),
          name_server: flags.nameServer,
        };
        const { members } = await client.call("PUT /v1/sandboxes/{id}/networks/{network}", {
          params: { id, network: name },
          body,
        });
        context.io.out(`${members[0]?.address}\n`);
      }),
    );

  group
    .command("disconnect")
    .description("take a sandbox out of a network")
    .argument("<name>")
    .argument("<sandbox>", "sandbox id or name")
    .action(async (name: string, id: string, _flags: object, command: Command) => {
      await context.withClient(command, (client) =>
        client.call("DELETE /v1/sandboxes/{id}/networks/{network}", {
          params: { id, network: name },
        }),
      );
    });
}

function registerEnvironment(group: Command, context: CliContext): void {
  for (const verb of ["pause", "resume"] as const) {
    group
      .command(verb)
      .description(
        `${verb} all sandboxes of a network, and of the networks that they connect it to`,
      )
      .argument("<name>")
      .action(async (name: string, _flags: object, command: Command) => {
        await context.withClient(command, (client) =>
          client.call(`POST /v1/networks/{name}/${verb}`, { params: { name }, silenceMs: 0 }),
        );
        context.io.out(`${name}\n`);
      });
  }

  withJson(group.command("fork"))
    .description("copy a network with its running sandboxes, and print the new networks")
    .argument("<name>")
    .option("--count <n>", "number of copies (default: 1)", positive)
    .action(async (name: string, flags: { count?: number; json?: true }, command: Command) => {
      const made = await context.withClient(command, (client) =>
        client.call("POST /v1/networks/{name}/fork", {
          params: { name },
          body: { count: flags.count },
          silenceMs: 0,
        }),
      );
      context.io.out(flags.json ? json(made) : made.items.map(nameLine));
      const missing = [...new Set(made.items.flatMap(({ not_copied }) => not_copied ?? []))];
      if (missing.length > 0)
        context.io.err(`warning: not running, and so not copied: ${missing.join(", ")}\n`);
    });
}

/** `volume`: folders that outlive sandboxes. */
import type { Command } from "commander";
import { QUANTITIES, formatBytes, qualifiedName } from "../../domain/core.ts";
import type { VolumeInfo, VolumeMount } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { positive } from "../kit/create-options.ts";
import { toParser } from "../kit/quantities.ts";
import { usedText, usersText } from "../lists/cells.ts";
import { addListFlags, type ListFlags } from "../lists/list-flags.ts";
import { json, lines, table } from "../kit/table.ts";
import { registerMove } from "./move.ts";
import { registerVolumeSnapshot } from "./volume-snapshot.ts";
import type { Client } from "../../client/api/client.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter volume create data --size 10GiB
  templatecenter sandbox run web --volume data:/data
  templatecenter volume list
`;

const size = toParser(QUANTITIES.volumeSize);

/** Describes the volumes of a sandbox as the option names them. */
export const mountsText = (
  volumes: readonly VolumeMount[] = [],
  ...modes: string[]
): string | undefined =>
  volumes.length === 0
    ? undefined
    : volumes
        .map(({ name, path, read_only }) =>
          [name, path, (read_only ? ["ro", ...modes] : modes).join()].filter(Boolean).join(":"),
        )
        .join(", ");

const checkpointText = ({ checkpoint }: VolumeInfo): string | undefined =>
  checkpoint &&
  `${checkpoint.taken_at} (${checkpoint.is_current ? "current" : "may lack changes"}) on ${checkpoint.holders.join(", ") || "no other node yet"}`;

const needsText = ({ needed_by = [] }: VolumeInfo): string | undefined =>
  needed_by.length === 0
    ? undefined
    : needed_by
        .map(
          (need) =>
            `${need.name ?? need.sandbox_id} (${need.unreachable ? "UNREACHABLE" : need.status} on ${need.node_id})`,
        )
        .join(", ");

const volumeText = (volume: VolumeInfo): Output =>
  lines([
    ["name", volume.name],
    ["project", volume.project],
    ["node_id", volume.node_id],
    ["size", formatBytes(volume.size_bytes)],
    ["used", usedText(volume)],
    ["used_by", usersText(volume)],
    ["needed_by", needsText(volume)],
    ["use_unknown_on", volume.use_unknown_on?.join(", ")],
    ["copies", volume.copies],
    ["checkpoint", checkpointText(volume)],
    ["snapshots", volume.snapshots?.map(({ name }) => name).join(", ")],
    ["created_at", volume.created_at],
    ["created_by", volume.created_by],
  ]);

export function registerVolume(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("volume")
    .description("folders of a node that outlive sandboxes")
    .addHelpText("before", EXAMPLES);
  withJson(group.command("create"))
    .description("create a volume, empty or from a snapshot")
    .argument("<name>", "lower-case letters, digits and dashes")
    .option(
      "--size <size>",
      "capacity; a bare number is GiB (default: 10GiB, less under a small quota, or that of the snapshot)",
      size,
    )
    .option("--copies <n>", "keep it on this many nodes, so that it outlives its own", positive)
    .option("--from <volume:snapshot>", "begin with the files of a volume's snapshot")
    .option(
      "--node <name>",
      "its node; any: the node with the most free space (default: this node if it can)",
    )
    .action(
      async (
        name: string,
        flags: { size?: number; copies?: number; from?: string; node?: string; json?: boolean },
        command: Command,
      ) =>
        context.withClient(command, async (client) => {
          const body = {
            name,
            size_bytes: flags.size,
            copies: flags.copies,
            from: flags.from,
            node: flags.node,
          };
          const made = await client.call("POST /v1/volumes", { body, silenceMs: 0 });
          io.out(flags.json === true ? json(made) : volumeText(made));
        }),
    );
  addListFlags(withJson(group.command("list").alias("ls")), "name, node, owner, dangling")
    .description("list the volumes of all nodes")
    .action(async (flags: ListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { printList, VOLUME_VIEW } = await import("../lists/views.ts");
        const list = await client.call("GET /v1/volumes");
        printList(io, VOLUME_VIEW, list, flags, volumeTable);
        for (const { node_id, reason } of list.unanswered ?? []) {
          io.err(`warning: no response from ${node_id}: ${reason}\n`);
        }
      }),
    );
  withJson(group.command("info"))
    .description("show one volume, and the sandboxes that have it")
    .argument("<name>")
    .action(async (name: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const volume = await client.call("GET /v1/volumes/{name}", { params: { name } });
        io.out(flags.json === true ? json(volume) : volumeText(volume));
      }),
    );
  group
    .command("delete")
    .alias("rm")
    .description("delete volumes with everything in them, and their snapshots")
    .argument("<names...>")
    .option("-f, --force", "even if a stopped sandbox has the volume, and then cannot start")
    .option("--if-unused", "refuse also if the volume's node is down, so that its use is unknown")
    .action(async (names: string[], flags: { force?: true; ifUnused?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        for (const name of names) {
          await client.call("DELETE /v1/volumes/{name}", {
            params: { name },
            query: { force: flags.force, if_unused: flags.ifUnused },
          });
          io.out(`volume deleted: ${name}\n`);
        }
      }),
    );
  withJson(group.command("resize"))
    .description("grow a volume, also while sandboxes have it")
    .argument("<name>")
    .argument("<size>", "new capacity, such as 40GiB; a bare number is GiB", size)
    .action(async (name: string, size_bytes: number, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const after = await client.call("POST /v1/volumes/{name}/resize", {
          params: { name },
          body: { size_bytes },
          silenceMs: 0,
        });
        io.out(flags.json === true ? json(after) : volumeText(after));
      }),
    );
  registerCopies(group, context);
  registerVolumeSnapshot(group, context);
  registerMove(group, context, "volume");
}

function registerCopies(group: Command, context: CliContext): void {
  const send = (command: Command, change: (client: Client) => Promise<VolumeInfo>) =>
    context.withClient(command, async (client) => {
      const after = await change(client);
      context.io.out(command.opts()["json"] === true ? json(after) : volumeText(after));
    });
  withJson(group.command("copies"))
    .description("keep a volume on a number of nodes, and wait until they have its present state")
    .argument("<name>")
    .argument("<n>", "number of nodes, with its own", positive)
    .action((name: string, copies: number, _flags: unknown, command: Command) =>
      send(command, (client) =>
        client.call("PUT /v1/volumes/{name}/copies", {
          params: { name },
          body: { copies },
          silenceMs: 0,
        }),
      ),
    );
  withJson(group.command("recover"))
    .description("give a volume of a lost node to another node, as of its last copy")
    .argument("<name>")
    .option("--accept-data-loss", "also if it was written to since; make sure that its node is off")
    .action((name: string, flags: { acceptDataLoss?: true }, command: Command) =>
      send(command, (client) =>
        client.call("POST /v1/volumes/{name}/recover", {
          params: { name },
          body: { accept_data_loss: flags.acceptDataLoss },
          silenceMs: 0,
        }),
      ),
    );
}

const volumeTable = (items: readonly VolumeInfo[]): Output =>
  table(
    ["NAME", "NODE_ID", "SIZE", "USED", "USED_BY", "CREATED_AT"],
    items.map((volume) => [
      ...[
        qualifiedName(volume.project, volume.name),
        volume.node_id,
        formatBytes(volume.size_bytes),
        usedText(volume),
      ],
      ...[usersText(volume), volume.created_at],
    ]),
  );

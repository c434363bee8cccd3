/** `volume snapshot`: earlier states of a volume. */
import type { Command } from "commander";
import { formatBytes } from "../../domain/core.ts";
import type { VolumeSnapshot } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags {
  readonly json?: boolean;
}

const snapshotTable = (items: readonly VolumeSnapshot[]): Output =>
  table(
    ["NAME", "SIZE", "USED", "CREATED_AT"],
    items.map(({ name, size_bytes, used_bytes, created_at }) => [
      name,
      formatBytes(size_bytes),
      formatBytes(used_bytes),
      created_at,
    ]),
  );

export function registerVolumeSnapshot(volumes: Command, context: CliContext): void {
  const { io } = context;
  const group = volumes.command("snapshot").description("earlier states of a volume");
  withJson(group.command("create"))
    .description("take a snapshot of a volume, also while a sandbox writes to it")
    .argument("<volume>")
    .argument("[name]", "lower-case letters, digits and dashes (default: snapshot-N)")
    .action(async (volume: string, name: string | undefined, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const made = await client.call("POST /v1/volumes/{name}/snapshots", {
          params: { name: volume },
          body: { name },
          silenceMs: 0,
        });
        io.out(flags.json === true ? json(made) : `snapshot created: ${volume}:${made.name}\n`);
      }),
    );
  withJson(group.command("list").alias("ls"))
    .description("list the snapshots of a volume, oldest first")
    .argument("<volume>")
    .action(async (volume: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const list = await client.call("GET /v1/volumes/{name}/snapshots", {
          params: { name: volume },
        });
        io.out(flags.json === true ? json(list) : snapshotTable(list.items));
      }),
    );
  withJson(group.command("rollback"))
    .description("return a volume that no sandbox has to a snapshot; later changes are lost")
    .argument("<volume>")
    .argument("<name>", "name of the snapshot")
    .action(async (volume: string, snapshot: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const after = await client.call("POST /v1/volumes/{name}/rollback", {
          params: { name: volume },
          body: { snapshot },
          silenceMs: 0,
        });
        io.out(flags.json === true ? json(after) : `${volume} rolled back to ${snapshot}\n`);
      }),
    );
  group
    .command("delete")
    .alias("rm")
    .description("delete snapshots of a volume")
    .argument("<volume>")
    .argument("<names...>", "names of the snapshots")
    .action(async (volume: string, names: string[], _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        for (const name of names) {
          await client.call("DELETE /v1/volumes/{name}/snapshots/{snapshot}", {
            params: { name: volume, snapshot: name },
          });
          io.out(`snapshot deleted: ${volume}:${name}\n`);
        }
      }),
    );
}

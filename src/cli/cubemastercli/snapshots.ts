/** Commands of `cubemastercli` for snapshots, and for operations on them. */
import type { Command } from "commander";
import type { SnapshotInfo, SnapshotOperation } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { seconds } from "../kit/quantities.ts";
import { listAll } from "../../client/api/pages.ts";
import {
  envelope,
  operationResponse,
  snapshotResponse,
  storageResponse,
  timeText,
} from "./responses.ts";
import { assertReady, follow } from "./jobs.ts";
import type { Detail, OldOutput } from "./output.ts";
import { command, required, type CubeShell } from "./shell.ts";
import { writeReplicas } from "./templates.ts";
import { newKey } from "../kit/template-args.ts";

interface Flags {
  readonly json?: boolean;
  readonly sandboxId?: string;
  readonly snapshotId?: string;
  readonly operationId?: string;
  readonly displayName?: string;
  readonly includeRequest?: boolean;
  readonly refresh?: boolean;
  readonly output?: string;
  readonly interval?: number;
}

const operationDetails = (operation: SnapshotOperation): readonly Detail[] => [
  ["operation_id", operation.operation_id],
  ["snapshot_id", operation.snapshot_id],
  ["sandbox_id", operation.sandbox_id],
  ["operation", operation.operation],
  ["status", operation.status],
  ["phase", operation.phase],
  ["progress", `${Math.floor(operation.progress)}%`],
  ...(operation.error_message === "" ? [] : [["error_message", operation.error_message] as const]),
];

const snapshotDetails = (snapshot: SnapshotInfo): readonly Detail[] => [
  ["snapshot_id", snapshot.snapshot_id],
  ["status", snapshot.status],
  ["display_name", snapshot.display_name],
  ["origin_sandbox_id", snapshot.origin_sandbox_id],
  ["origin_node_id", snapshot.origin_node_id],
  ["backend", snapshot.storage_backend],
  ["runtime_ref_count", snapshot.runtime_ref_count],
  ...(snapshot.runtime_ref_sandboxes.length === 0
    ? []
    : [["runtime_ref_sandboxes", snapshot.runtime_ref_sandboxes.join(",")] as const]),
  ...(snapshot.last_error === "" ? [] : [["last_error", snapshot.last_error] as const]),
];

const readSnapshot = async (client: Client, id: string, query = {}): Promise<SnapshotInfo> =>
  await client.call("GET /v1/snapshots/{id}", { params: { id }, query });

function writeOperation(output: OldOutput, { json }: Flags, done: SnapshotOperation): void {
  if (json === true) output.json(envelope({ operation: operationResponse(done) }));
  else output.details(operationDetails(done));
}

function registerCreate(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  command(shell, group, "create", "save the state of a running sandbox")
    .option("--sandbox-id <id>", "the sandbox")
    .option("--display-name <name>", "name of the snapshot")
    .action(async (flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const params = { id: required(flags.sandboxId, "sandbox-id") };
        const done = await client.call("POST /v1/sandboxes/{id}/snapshots", {
          params,
          body: { display_name: flags.displayName, request_id: newKey() },
        });
        const made = await readSnapshot(client, done.snapshot_id);
        if (flags.json === true) {
          const response = { snapshot: snapshotResponse(made), operation: operationResponse(done) };
          return output.json(envelope(response));
        }
        output.heading([...snapshotDetails(made), ...operationDetails(done)]);
        writeReplicas(output, made.replicas);
      }),
    );
}

function registerList(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  command(shell, group, "list", "list snapshots")
    .alias("ls")
    .option("-o, --output <format>", "wide: more columns")
    .action(async (flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const items = await listAll(client, "GET /v1/snapshots", { query: { limit: 100 } });
        if (flags.json === true)
          return output.json(envelope({ data: items.map(snapshotResponse) }));
        if (flags.output?.trim().toLowerCase() !== "wide") {
          output.table(
            ["SNAPSHOT_ID", "STATUS", "SANDBOX_ID", "NODE_ID", "BACKEND", "CREATED_AT"],
            items.map((item) => [
              ...[item.snapshot_id, item.status, item.origin_sandbox_id, item.origin_node_id],
              ...[item.storage_backend, timeText(item.created_at)],
            ]),
          );
          return;
        }
        output.table(
          [
            ...["SNAPSHOT_ID", "STATUS", "DISPLAY_NAME", "SANDBOX_ID", "NODE_ID"],
            ...["RUNTIME_REFS", "BACKEND", "LAST_ERROR"],
          ],
          items.map((item) => [
            ...[item.snapshot_id, item.status, item.display_name, item.origin_sandbox_id],
            ...[item.origin_node_id, String(item.runtime_ref_count), item.storage_backend],
            item.last_error,
          ]),
        );
      }),
    );
}

function registerOne(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  command(shell, group, "info", "show a snapshot")
    .alias("describe")
    .argument("[snapshot]", "id")
    .option("--snapshot-id <id>", "the snapshot, as a flag")
    .option("--include-request", "also show the stored create request")
    .action(async (id: string | undefined, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const query = { include_request: flags.includeRequest };
        const snapshotId = required(flags.snapshotId ?? id, "snapshot-id");
        const found = await readSnapshot(client, snapshotId, query);
        if (flags.json === true) {
          return output.json(envelope({ snapshot: snapshotResponse(found) }));
        }
        output.heading(snapshotDetails(found));
        writeReplicas(output, found.replicas);
      }),
    );
  command(shell, group, "delete", "delete a snapshot")
    .argument("[snapshot]", "id")
    .option("--snapshot-id <id>", "the snapshot, as a flag")
    .option("--instance-type <type>", "accepted without effect")
    .action(async (id: string | undefined, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const done = await client.call("DELETE /v1/snapshots/{id}", {
          params: { id: required(flags.snapshotId ?? id, "snapshot-id") },
        });
        writeOperation(output, flags, done);
      }),
    );
}

/** Adds a command that shows how full the nodes' disks are. */
export const registerDisks = (group: Command, name: string, shell: CubeShell): Command =>
  command(shell, group, name, "show how full each node's disk is, and what the node still accepts")
    .option("--refresh", "query every node now")
    .action(async (flags: Flags, command: Command) =>
      shell.context.withClient(command, async (client) => {
        const { output } = shell;
        const query = { refresh: flags.refresh };
        const list = await client.call("GET /v1/storage", { query });
        if (flags.json === true) return output.json(envelope({ data: storageResponse(list) }));
        output.table(
          ["NODE_ID", "NODE_IP", "MODE", "USAGE_PCT", "LAST_ERROR", "UPDATED_AT"],
          list.items.map((item) => [
            ...[item.node_id, item.node_ip, item.mode, String(item.usage_pct), item.last_error],
            timeText(new Date(item.last_updated_at * 1_000).toISOString()),
          ]),
        );
      }),
    );

/** Adds `rollback`. */
export const registerRollback = (group: Command, shell: CubeShell): Command =>
  command(shell, group, "rollback", "return a sandbox to one of its snapshots")
    .alias("sandbox-rollback")
    .option("--sandbox-id <id>", "the sandbox")
    .option("--snapshot-id <id>", "the snapshot")
    .option("--instance-type <type>", "accepted without effect")
    .action(async (flags: Flags, command: Command) =>
      shell.context.withClient(command, async (client) => {
        const params = { id: required(flags.sandboxId, "sandbox-id") };
        const snapshot_id = required(flags.snapshotId, "snapshot-id");
        const body = { snapshot_id, request_id: newKey() };
        const done = await client.call("POST /v1/sandboxes/{id}/rollback", { params, body });
        writeOperation(shell.output, flags, done);
      }),
    );

const readOperation = async (client: Client, id: string): Promise<SnapshotOperation> =>
  await client.call("GET /v1/snapshot-operations/{id}", { params: { id } });

/** Adds `operation`, which shows operations on snapshots. */
export function registerOperation(program: Command, shell: CubeShell): Command {
  const { context, output } = shell;
  const group = program
    .command("operation", { hidden: shell.isHidden === true })
    .description("show and follow operations on snapshots");
  command(shell, group, "status", "show an operation")
    .argument("[operation]", "id")
    .option("--operation-id <id>", "the operation, as a flag")
    .action(async (id: string | undefined, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const operationId = required(flags.operationId ?? id, "operation-id");
        writeOperation(output, flags, await readOperation(client, operationId));
      }),
    );
  command(shell, group, "watch", "follow an operation to its end")
    .argument("[operation]", "id")
    .option("--operation-id <id>", "the operation, as a flag")
    .option("--interval <time>", "polling interval", seconds, 2)
    .action(async (id: string | undefined, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const operationId = required(flags.operationId ?? id, "operation-id");
        const first = await readOperation(client, operationId);
        const details = (now: { status: string; phase: string; progress: number }) =>
          operationDetails({ ...first, ...now } as SnapshotOperation);
        const ended = await follow(shell, client, operationId, {
          summarize: (job) => JSON.stringify(details(job)),
          write: (job) => output.details(details(job)),
          interval: flags.interval,
        });
        if (flags.json === true) {
          const last = await readOperation(client, operationId);
          output.json(envelope({ operation: operationResponse(last) }));
        }
        assertReady(ended);
      }),
    );
  return group;
}

export function registerSnapshots(program: Command, shell: CubeShell): void {
  const group = program.command("snapshot").description("save the state of sandboxes");
  registerCreate(group, shell);
  registerList(group, shell);
  registerOne(group, shell);
  registerDisks(group, "storage", shell);
  registerDisks(program.command("storage").description("show disks"), "status", shell);
  registerRollback(program, shell);
  registerRollback(program.command("sandbox").description("work on sandboxes"), shell);
  registerOperation(program, shell);
}

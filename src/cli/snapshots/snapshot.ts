import type { Command } from "commander";
import {
  ALL_NODES,
  AppError,
  describeReplicaState,
  describeStatus,
  formatBytes,
} from "../../domain/core.ts";
import type { LineageEntry, Page, SnapshotInfo, SnapshotOperation } from "../../domain/index.ts";
import { registerExport } from "../templates/bundle.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { required } from "../cubemastercli/shell.ts";
import { registerProtect } from "../templates/tag.ts";
import { tableWithProjects } from "../kit/owner-text.ts";
import { addListFlags, type ListFlags } from "../lists/list-flags.ts";
import { positive } from "../kit/create-options.ts";
import { json, lines, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter snapshot create sb-0123456789abcdef01234567 --name before-upgrade
  templatecenter snapshot list --sandbox sb-0123456789abcdef01234567
  templatecenter snapshot rollback sb-0123456789abcdef01234567 before-upgrade
  templatecenter snapshot deliver snap-0123456789abcdef01234567 --node cp2 --node cp3
`;

/** `snapshot`: create, list, info, tree, rollback, deliver, copies, export, delete. */
export function registerSnapshot(program: Command, context: CliContext): void {
  const group = program
    .command("snapshot")
    .alias("snap")
    .description("save the state of running sandboxes, and restore it")
    .addHelpText("before", EXAMPLES);
  registerCreate(group, context);
  registerList(group, context);
  withJson(group.command("info"))
    .description("show one snapshot, its replicas and the sandboxes that run on it")
    .argument("[snapshot]", "id or name")
    .option("--include-request", "also print the create request for its sandboxes")
    .action(async (given: string | undefined, flags: InfoFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const id = required(given, "snapshot id");
        const query = { include_request: flags.includeRequest };
        const found = await client.call("GET /v1/snapshots/{id}", { params: { id }, query });
        context.io.out(flags.json === true ? json(found) : snapshotText(found));
      }),
    );
  registerRollback(group, context);
  registerDeliver(group, context);
  registerCopies(group, context);
  registerProtect(group, context, "snapshot");
  registerExport(group, context, { name: "snapshot", resource: "snapshots" });
  withJson(group.command("tree"))
    .description("show which snapshots and templates were made from which")
    .argument("[id]", "only the tree that contains this template or snapshot")
    .action(async (id: string | undefined, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const page = await client.call("GET /v1/lineage", { query: { id } });
        context.io.out(flags.json === true ? json(page) : treeText(page.items));
      }),
    );
  group
    .command("delete")
    .alias("rm")
    .description("delete snapshots; one that a sandbox runs on is refused")
    .argument("[snapshots...]", "ids or names")
    .action(async (ids: string[], _flags: object, command: Command) =>
      context.withClient(command, async (client) => {
        required(ids[0], "snapshot id");
        for (const id of ids) {
          await client.call("DELETE /v1/snapshots/{id}", { params: { id } });
          context.io.out(`snapshot deleted: ${id}\n`);
        }
      }),
    );
}

interface InfoFlags {
  json?: boolean;
  includeRequest?: true;
}

interface RequestFlags {
  requestId?: string;
  name?: string;
  json?: boolean;
}

interface CreateFlags extends RequestFlags {
  memory: boolean;
  copies?: number;
}

function registerCreate(group: Command, context: CliContext): void {
  withJson(group.command("create"))
    .description("save the memory and disk of a running sandbox, which continues to run")
    .argument("[sandbox]", "id or name")
    .option("--name <name>", "stands for its id, unless several snapshots have it")
    .option("--no-memory", "takes only the disk: its sandboxes have none of the processes")
    .option("--copies <n>", "keep it on this many nodes, and replace lost copies", positive)
    .option("--request-id <id>", "repeat a request with the same id to get the same snapshot")
    .action(async (given: string | undefined, flags: CreateFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const sandbox = required(given, "sandbox id");
        const mode = flags.memory ? undefined : ("filesystem" as const);
        const body = {
          display_name: flags.name,
          mode,
          copies: flags.copies,
          request_id: flags.requestId,
        };
        const done = await client.call("POST /v1/sandboxes/{id}/snapshots", {
          params: { id: sandbox },
          body,
          // Its copies may take longer than the usual limit for a response.
          silenceMs: 0,
        });
        if (done.warning !== undefined) context.io.err(`warning: ${done.warning}\n`);
        context.io.out(flags.json === true ? json(done) : operationText(done));
      }),
    );
}

interface SnapshotListFlags extends ListFlags {
  readonly project?: string;
  id?: string;
  sandbox?: string;
  name?: string;
  status?: string;
  limit?: string;
  nextToken?: string;
  json?: boolean;
}

function registerList(group: Command, context: CliContext): void {
  addListFlags(withJson(group.command("list").alias("ls")), "id, name, status, node, owner")
    .description("list snapshots of the whole cluster")
    .option("--id <snapshot>", "only this one")
    .option("--sandbox <sandbox>", "only snapshots of this sandbox")
    .option("--name <name>", "only snapshots with this name")
    .option("--project <name>", "only snapshots of this project")
    .option(
      "--status <status>",
      "only this status; snapshots that are DELETING are listed only this way",
    )
    .option("--limit <n>", "at most this many (default 20, maximum 100)")
    .option("--next-token <token>", "token of the next page, as the previous page printed it")
    .action(async (flags: SnapshotListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const query = {
          snapshot_id: flags.id,
          sandbox_id: flags.sandbox,
          name: flags.name,
          project: flags.project,
          status: flags.status,
          limit: flags.limit,
          next_token: flags.nextToken,
        };
        const page = await client.call("GET /v1/snapshots", { query });
        const { printList, SNAPSHOT_VIEW } = await import("../lists/views.ts");
        printList(context.io, SNAPSHOT_VIEW, page, flags, (items) =>
          snapshotTable({ ...page, items: [...items] }),
        );
      }),
    );
}

function registerRollback(group: Command, context: CliContext): void {
  withJson(group.command("rollback"))
    .description("restore a running sandbox to one of its snapshots")
    .argument("<sandbox>", "id or name")
    .argument("<snapshot>", "id or name")
    .option("--request-id <id>", "repeat a request with the same id without a second rollback")
    .action(async (sandbox: string, snapshot: string, flags: RequestFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const done = await client.call("POST /v1/sandboxes/{id}/rollback", {
          params: { id: sandbox },
          body: { snapshot_id: snapshot, request_id: flags.requestId },
        });
        context.io.out(flags.json === true ? json(done) : operationText(done));
      }),
    );
}

function registerDeliver(group: Command, context: CliContext): void {
  withJson(group.command("deliver"))
    .description("copy a snapshot to other nodes, so that sandboxes can start from it there")
    .argument("<snapshot>", "id or name")
    .option("--node <node>", "copy to this node, by id or address (repeat for more)", collect)
    .option("--all", "copy to every node that can run it")
    .option("--boot", "also to nodes that can only boot it from its disk")
    .option("--request-id <id>", "repeat a request with the same id without a second delivery")
    .action(
      async (
        id: string,
        flags: RequestFlags & { node?: string[]; all?: true; boot?: true },
        command: Command,
      ) => {
        const { node: named = [], all, boot } = flags;
        if ((all === true) === named.length > 0) {
          throw new AppError("invalid_request", "give --node (once for each node) or --all");
        }
        const body = {
          nodes: all === true ? ALL_NODES : named,
          boot,
          request_id: flags.requestId,
        } as const;
        return context.withClient(command, async (client) => {
          const done = await client.call("POST /v1/snapshots/{id}/nodes", { params: { id }, body });
          context.io.out(flags.json === true ? json(done) : operationText(done));
        });
      },
    );
}

function registerCopies(group: Command, context: CliContext): void {
  withJson(group.command("copies"))
    .description("keep a snapshot on a number of nodes, and replace lost copies")
    .argument("<snapshot>", "id or name")
    .argument("<n>", "number of nodes; those that have it beyond that keep it", positive)
    .action(async (id: string, copies: number, flags: RequestFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const done = await client.call("PUT /v1/snapshots/{id}/copies", {
          params: { id },
          body: { copies },
          silenceMs: 0,
        });
        context.io.out(flags.json === true ? json(done) : lines(holderLines(done)));
      }),
    );
}

type Holders = Pick<SnapshotOperation, "nodes" | "skipped">;

const holderLines = ({ nodes = [], skipped = [] }: Holders) => [
  ["nodes", nodes.join(", ")] as const,
  ...skipped.map(({ reason }) => ["skipped", reason] as const),
];

const operationText = (operation: SnapshotOperation): Output =>
  lines([
    ["snapshot_id", operation.snapshot_id],
    ["sandbox_id", operation.sandbox_id],
    ["operation", operation.operation],
    ["status", operation.status],
    ["operation_id", operation.operation_id],
    ...holderLines(operation),
  ]);

const snapshotText = (snapshot: SnapshotInfo): Output =>
  lines([
    ["snapshot_id", snapshot.snapshot_id],
    ["display_name", snapshot.display_name],
    ["protected", snapshot.protected ? "yes" : ""],
    ["status", describeStatus(snapshot)],
    ["last_error", snapshot.last_error],
    ["origin_sandbox_id", snapshot.origin_sandbox_id],
    ["origin_node_id", snapshot.origin_node_id],
    ["parent_id", snapshot.parent_id],
    ["size_bytes", snapshot.rootfs_size_bytes_at_snapshot],
    ["on_disk", formatBytes(snapshot.rootfs_size_bytes_at_snapshot)],
    [
      "runtime_refs",
      `${snapshot.runtime_ref_count} ${snapshot.runtime_ref_sandboxes.join(", ")}`.trim(),
    ],
    ["copies", snapshot.copies],
    [
      "expire_after",
      snapshot.expire_after_s === undefined ? undefined : `${snapshot.expire_after_s} s`,
    ],
    [
      "replicas",
      snapshot.replicas.map((held) => `${held.node_id}=${describeReplicaState(held)}`).join(", "),
    ],
    ["created_at", snapshot.created_at],
    ["updated_at", snapshot.updated_at],
    ...(snapshot.create_request === undefined
      ? []
      : [["create_request", JSON.stringify(snapshot.create_request)] as const]),
  ]);

const snapshotTable = (page: Page<SnapshotInfo>): Output => [
  tableWithProjects(
    ["SNAPSHOT_ID", "NAME", "STATUS", "SANDBOX_ID", "NODE_ID", "REFS", "CREATED_AT", "ON_DISK"],
    page.items.map((snapshot) => [
      snapshot.snapshot_id,
      snapshot.display_name,
      describeStatus(snapshot),
      snapshot.origin_sandbox_id,
      snapshot.origin_node_id,
      String(snapshot.runtime_ref_count),
      snapshot.created_at,
      formatBytes(snapshot.rootfs_size_bytes_at_snapshot),
    ]),
    page.items,
  ),
  page.next_token === undefined ? "" : `more: --next-token ${page.next_token}\n`,
];

const treeText = (entries: readonly LineageEntry[]): Output =>
  table(
    ["ID", "NAME", "STATUS", "SANDBOX_ID", "CREATED_AT"],
    entries.map((lineageEntry) => [
      `${"  ".repeat(lineageEntry.depth)}${lineageEntry.id}`,
      lineageEntry.display_name,
      lineageEntry.kind === "gone" ? "deleted" : lineageEntry.status,
      lineageEntry.origin_sandbox_id,
      lineageEntry.created_at,
    ]),
  );

import type { Command } from "commander";
import {
  chunkStoreText,
  formatBytes,
  consumersText,
  describeParts,
  imagePacksText,
  largestImagesText,
  largestObjectsText,
  largestProjectsText,
} from "../../domain/core.ts";
import type { StorageList } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

/** `storage`: how full the nodes' disks are. */
export function registerStorage(program: Command, context: CliContext): void {
  const { io } = context;
  withJson(program.command("storage"))
    .description(
      "show how full each node's disk is, what it still accepts, and what takes the space",
    )
    .option("--refresh", "make every node measure again")
    .action(async (flags: { json?: boolean; refresh?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const list = await client.call("GET /v1/storage", { query: { refresh: flags.refresh } });
        io.out(flags.json === true ? json(list) : storageText(list));
      }),
    );
}

const formatTime = (seconds: number): string => new Date(seconds * 1_000).toISOString();

function dataFolderText({ node_id, data_folder: folder }: StorageList["items"][number]): Output {
  if (folder === undefined) return "";
  const { bytes, measured_at, problem } = folder;
  return [
    "\n",
    `the data folder of ${node_id} takes ${formatBytes(bytes)}, as of ${formatTime(measured_at)}\n`,
    table(
      ["PART", "SIZE"],
      describeParts([folder]).map((part) => [part.name, formatBytes(part.bytes)]),
    ),
    problem === undefined ? "" : `some files were not measured: ${problem}\n`,
  ];
}

function storageText({ items, error }: StorageList): Output {
  const rows = table(
    ["NODE_ID", "MODE", "USED", "FREE", "TOTAL", "VOLUMES", "SNAPSHOTS", "UPDATED_AT", "ERROR"],
    items.map((report) => [
      report.node_id,
      report.mode,
      `${report.usage_pct}%`,
      formatBytes(report.free_bytes),
      formatBytes(report.total_bytes),
      String(report.volume_count ?? "-"),
      String(report.snapshot_count ?? "-"),
      formatTime(report.last_updated_at),
      report.last_error || "-",
    ]),
  );
  const caches = items.flatMap(({ node_id, build_cache_bytes: bytes = 0 }) =>
    bytes === 0 ? [] : [`${node_id} keeps ${formatBytes(bytes)} of results for later builds\n`],
  );
  const chunks = items.flatMap(({ node_id, chunk_store }) =>
    chunk_store === undefined ? [] : [`${node_id} keeps ${chunkStoreText(chunk_store)}\n`],
  );
  const packs = items.flatMap(({ node_id, image_packs: found }) => {
    if (found === undefined) return [];
    const largest = largestImagesText(found);
    return [
      `${node_id} keeps ${imagePacksText(found)}\n`,
      largest === "" ? "" : `largest images on ${node_id}, by what each alone takes: ${largest}\n`,
    ];
  });
  const held = items.flatMap(({ node_id, held_by }) =>
    consumersText(held_by) === "" ? [] : [`${node_id} keeps ${consumersText(held_by)}\n`],
  );
  const largest = items.flatMap(({ node_id, largest: users }) => {
    const [objects, projects] = [largestObjectsText(users), largestProjectsText(users)];
    return [
      objects === "" ? "" : `largest on ${node_id}: ${objects}\n`,
      projects === "" ? "" : `largest projects on ${node_id}: ${projects}\n`,
    ];
  });
  const missing = error === undefined ? "" : ["\n", `some nodes did not respond: ${error}\n`];
  return [rows, held, caches, chunks, largest, packs, items.map(dataFolderText), missing];
}

/** `pull` with a list of images. */
import { open, type FileHandle } from "node:fs/promises";
import type { Client } from "../../client/api/client.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { Interrupted } from "../../client/api/job-follow.ts";
import { listAll } from "../../client/api/pages.ts";
import { createWaitNotice } from "../../client/api/registry-wait.ts";
import { readImageFlags, type ImageFlags } from "../../client/sandboxes/run-target.ts";
import { AppError } from "../../domain/core.ts";
import { flushOutput } from "../kit/output-file.ts";
import { json } from "../kit/table.ts";
import { readImageList, toListLine, type ListedImage } from "./image-list.ts";
import { PullDisplay, countsText } from "./pull-display.ts";
import { PullQueue, type PullEvents, type PullResult } from "./pull-queue.ts";

export interface PullFlags extends ImageFlags {
  readonly file?: string[];
  readonly parallel?: number;
  readonly failedFile?: string;
  readonly quiet?: boolean;
  readonly json?: boolean;
}

type Results = Map<ListedImage, PullResult>;

/** Jobs go to nodes at random, so a node's slots stay busy only with several jobs for each. */
const PULLS_PER_NODE = 8;
const MAX_DEFAULT_PARALLEL = 256;

/** @throws AppError daemon_unreachable: only a daemon that has responded once is waited for */
async function chooseParallel(client: Client, { parallel }: PullFlags): Promise<number> {
  const nodes = await listAll(client, "GET /v1/nodes");
  const usable = nodes.filter(({ healthy, drained }) => healthy && !drained).length;
  return parallel ?? Math.min(MAX_DEFAULT_PARALLEL, PULLS_PER_NODE * Math.max(1, usable));
}

/** @throws AppError invalid_request, because the password would reach each registry of the list */
function assertOneRegistry(images: readonly ListedImage[]): void {
  const registries = [...new Set(images.map(({ registry }) => registry).filter(Boolean))];
  if (registries.length <= 1) return;
  const text = `--registry-username is for one registry, and the images are at ${registries.slice(0, 3).join(", ")}`;
  const hint = "pull each registry's images with a command of its own, or save logins on the nodes";
  throw new AppError("invalid_request", text, { meta: { hint } });
}

/** Opens the file before the pulls, so that a wrong path shows at once. Keeps its content. */
const openFailedFile = (path: string): Promise<FileHandle> =>
  open(path, "a").catch((cause: unknown) => {
    throw new AppError("invalid_request", `--failed-file ${path} cannot be written`, { cause });
  });

function listUnready(images: readonly ListedImage[], results: Results, withUnfinished: boolean) {
  return images.flatMap((image) => {
    const result = results.get(image);
    if (result === undefined) return withUnfinished ? toListLine(image, "not finished") : [];
    return result.status === "failed" ? toListLine(image, result.error_message) : [];
  });
}

function createEvents(
  io: CliIo,
  flags: PullFlags,
  display: PullDisplay,
  results: Results,
): PullEvents {
  const { quiet = false } = flags;
  return {
    onWait: quiet ? () => undefined : createWaitNotice(io.clock, (text) => display.say(text)),
    onOutage: (error) => display.say(`warning: ${error.message}; still trying`),
    onResult(image, result) {
      results.set(image, result);
      display.counts[result.status]++;
      if (!quiet) display.showResult(image.name, result);
      if (result.status === "failed" || flags.json === true) return;
      if (io.isOutputApart !== true) display.clear();
      io.out(quiet ? `${result.template_id}\n` : `${result.template_id} ${image.name}\n`);
    },
  };
}

/** @throws ExitCode 1 if an image has failed; `Interrupted`; AppError for the list or the daemon */
export async function pullMany(
  io: CliIo,
  client: Client,
  typed: readonly string[],
  flags: PullFlags,
): Promise<void> {
  const images = await readImageList(io, typed, flags.file ?? []);
  // No error, because `--failed-file` is empty when all images are ready.
  if (images.length === 0) io.err("warning: the list has no image\n");
  if (flags.registryUsername !== undefined) assertOneRegistry(images);
  const isSingle = typed.length === 1 && flags.file === undefined;
  const request = await readImageFlags(io, { ...(isSingle && { pull: "always" }), ...flags });
  const parallel = await chooseParallel(client, flags);
  const failedFile =
    flags.failedFile === undefined ? undefined : await openFailedFile(flags.failedFile);
  const results: Results = new Map();
  const display = new PullDisplay(io, images.length);
  const events = createEvents(io, flags, display, results);
  const queue = new PullQueue({ client, clock: io.clock, images, request, parallel, events });
  if (flags.quiet !== true && images.length > 0) display.start(queue.active);
  try {
    await queue.run(io.interrupted);
  } catch (error) {
    if (!io.interrupted.aborted) throw error;
    throw new Interrupted("the jobs that have begun continue; the same command pulls the rest");
  } finally {
    display.stop();
    printResults(io, flags, display, { images, results });
    // A pipe or a device cannot be truncated.
    if ((await failedFile?.stat())?.isFile() === true) await failedFile?.truncate();
    await failedFile?.writeFile(listUnready(images, results, true).join(""));
    await failedFile?.close();
    if (flags.failedFile !== undefined) await flushOutput(flags.failedFile);
  }
  if (display.counts.failed > 0) throw new ExitCode(1);
}

/** With `--quiet`, standard error is a list for `--file`: its other line is a comment. */
function printResults(
  io: CliIo,
  flags: PullFlags,
  { counts, elapsedText }: PullDisplay,
  { images, results }: { images: readonly ListedImage[]; results: Results },
): void {
  if (flags.json === true) {
    const items = images.map((image) => ({
      image: image.name,
      ...(results.get(image) ?? { status: "unfinished" }),
    }));
    io.out(json({ items }));
  }
  if (flags.quiet !== true)
    io.err(`${results.size} of ${images.length} images in ${elapsedText}: ${countsText(counts)}\n`);
  if (counts.failed === 0) return;
  const start = flags.quiet === true ? "#" : "error:";
  io.err(`${start} these images have failed; pull --file reads the lines as they are\n`);
  io.err(listUnready(images, results, false));
}

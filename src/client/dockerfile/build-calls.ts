/** Sends a build's files to the daemon, and cancels a build. */
import { Readable } from "node:stream";
import { formatBytes } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { Upload } from "./archive.ts";
import type { CliIo } from "../api/io.ts";

/** Sends the uploads that no node has yet. */
export async function sendUploads(
  io: CliIo,
  client: Client,
  uploads: ReadonlyMap<string, Upload>,
  isVerbose: boolean,
): Promise<void> {
  for (const { hash, sizeBytes, open } of uploads.values()) {
    const path = `/v1/uploads/${hash}`;
    const isKnown = await client.json(path).then(
      () => true,
      () => false,
    );
    if (isKnown) continue;
    if (isVerbose) io.err(`sending ${formatBytes(sizeBytes)}\n`);
    const headers = { "content-type": "application/x-tar", "content-length": String(sizeBytes) };
    await client.json(path, {
      method: "PUT",
      headers,
      silenceMs: 0,
      stream: Readable.from(open(), { objectMode: false }),
    });
  }
}

const CANCEL_MS = 10_000;

/** Ctrl-C cancels the build, as it would a local one. Returns the message to print. */
export async function cancelBuild(client: Client, jobId: string): Promise<string> {
  const call = { method: "POST" as const, signal: AbortSignal.timeout(CANCEL_MS) };
  return client.json(`/v1/jobs/${encodeURIComponent(jobId)}/cancel`, call).then(
    () => "the build is being cancelled",
    () => `the build may continue; cancel it with: templatecenter job cancel ${jobId}`,
  );
}

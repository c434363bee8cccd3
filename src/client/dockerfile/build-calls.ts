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
    const isKnown = await client
      .call("GET /v1/uploads/{sha256}", { params: { sha256: hash } })
      .then(
        () => true,
        () => false,
      );
    if (isKnown) continue;
    if (isVerbose) io.err(`sending ${formatBytes(sizeBytes)}\n`);
    const headers = { "content-type": "application/x-tar", "content-length": String(sizeBytes) };
    await client.call("PUT /v1/uploads/{sha256}", {
      params: { sha256: hash },
      headers,
      silenceMs: 0,
      stream: Readable.from(open(), { objectMode: false }),
    });
  }
}

const CANCEL_MS = 10_000;

/** Ctrl-C cancels the build, as it would a local one. Returns the message to print. */
export async function cancelBuild(client: Client, jobId: string): Promise<string> {
  return client
    .call("POST /v1/jobs/{id}/cancel", {
      params: { id: jobId },
      signal: AbortSignal.timeout(CANCEL_MS),
    })
    .then(
      () => "the build is being cancelled",
      () => `the build may continue; cancel it with: templatecenter job cancel ${jobId}`,
    );
}

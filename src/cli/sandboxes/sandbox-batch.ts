/** `sandbox run --count`: prints each sandbox of a batch as soon as it runs. */
import { AppError, isErrorCode } from "../../domain/core.ts";
import type { BatchEvent } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { readJsonLines } from "../../client/api/json-lines.ts";
import type { BodyOf } from "../../client/api/route-types.ts";

/** @throws AppError with the code of the first failure, unless all sandboxes have started */
export async function runBatch(
  io: CliIo,
  client: Client,
  body: BodyOf<"POST /v1/sandbox-batches"> & { readonly sandbox_id?: unknown },
  isJson: boolean,
): Promise<void> {
  if (body.sandbox_id !== undefined) {
    throw new AppError("invalid_request", "--id names one sandbox: with --count, use --name");
  }
  const response = await client.stream("POST /v1/sandbox-batches", { body, silenceMs: 0 });
  let failure: BatchEvent["error"];
  const warnings = new Set<string>();
  for await (const event of readJsonLines(response)) {
    const { index, sandbox, error, done } = event;
    failure ??= error;
    if (isJson && (index ?? done) !== undefined) io.out(`${JSON.stringify(event)}\n`);
    if (!isJson && sandbox !== undefined) io.out(`${sandbox.sandbox_id}\n`);
    if (sandbox?.warning !== undefined) warnings.add(sandbox.warning);
    if (done === undefined) continue;
    for (const warning of warnings) io.err(`warning: ${warning}\n`);
    if (failure === undefined) return;
    const text = `${done.failed} of ${body.count} sandboxes did not start: ${failure.detail}`;
    throw new AppError(isErrorCode(failure.code) ? failure.code : "internal", text);
  }
  throw new AppError("daemon_unreachable", "the daemon ended the response before the batch's end");
}

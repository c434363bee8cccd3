/** Connects docker's clients to the input and output of a process in a sandbox. */
import { PassThrough } from "node:stream";
import type { Client } from "../../api/client.ts";
import { untilDetachKeys } from "../../sandboxes/detach-keys.ts";
import type { RemoteProcess } from "../../sandboxes/processes/remote-process.ts";
import { ignoreErrors } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { toTerminal } from "../options/sandbox-request.ts";
import type { RequestOf } from "../../api/route-types.ts";
import { errorText } from "../../../domain/index.ts";

type ProcessParams = RequestOf<"PUT /v1/sandboxes/{id}/processes/{pid}">["params"];

export interface Attachment {
  readonly call: Exchange;
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly isTerminal: boolean;
  /** The end of the client's input ends that of the process. */
  readonly endsInput: boolean;
  readonly detachKeys: Buffer;
}

function sendInput(process: RemoteProcess, attachment: Attachment): void {
  const { call, stdin, isTerminal, endsInput, detachKeys } = attachment;
  if (!stdin) return;
  // The end of a reader destroys its stream, while the socket still has output to send.
  const own = new PassThrough();
  if (call.input === undefined || call.signal.aborted) own.end();
  else call.input.once("close", () => own.end()).pipe(own);
  const input = isTerminal ? untilDetachKeys(own, () => call.end(), detachKeys) : own;
  void process.feed(input, { ends: endsInput && !isTerminal });
}

/** Resolves when the slowest client can take more. */
export const sendOutput = (
  attachments: readonly Attachment[],
  source: "stdout" | "stderr",
  bytes: Buffer,
) =>
  Promise.all(
    attachments
      .filter((attachment) => attachment[source])
      .map(({ call, isTerminal }) => call.output(source, bytes, isTerminal)),
  );

/**
 * Passes the clients' input on until the process ends.
 * @returns the exit code; undefined if it is unknown, and the clients are told why
 */
export async function relayProcess(
  process: RemoteProcess,
  attachments: readonly Attachment[],
): Promise<number | undefined> {
  for (const attachment of attachments) sendInput(process, attachment);
  try {
    return (await process.ended).exitCode;
  } catch (error) {
    await sendOutput(attachments, "stderr", Buffer.from(`templatecenter: ${errorText(error)}\n`));
    return undefined;
  }
}

export const resizeTerminal = async (client: Client, params: ProcessParams, call: Exchange) => {
  const terminal = toTerminal([Number(call.text("h")), Number(call.text("w"))]);
  await client
    .call("PUT /v1/sandboxes/{id}/processes/{pid}", { params, body: { terminal } })
    .catch(ignoreErrors("not_found"));
  call.send(200);
};

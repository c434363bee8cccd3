/** Connects docker's clients to the input and output of a process in a sandbox. */
import { PassThrough, Readable } from "node:stream";
import type { Client, StreamedResponse } from "../../api/client.ts";
import { untilDetachKeys } from "../../sandboxes/detach-keys.ts";
import { readJsonLines } from "../../api/json-lines.ts";
import { SIGNALLED } from "../../sandboxes/process-stream.ts";
import { ignoreErrors } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { toTerminal } from "../options/sandbox-request.ts";
import type { LineOf, RequestOf } from "../../api/route-types.ts";

type ProcessParams = RequestOf<"PUT /v1/sandboxes/{id}/processes/{pid}">["params"];
type ProcessLine = LineOf<"POST /v1/sandboxes/{id}/main">;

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

function sendInput(
  client: Client,
  params: ProcessParams,
  { call, stdin, isTerminal, endsInput, detachKeys }: Attachment,
): void {
  if (!stdin) return;
  // The end of the request destroys its body, while the socket still has output to send.
  const own = new PassThrough();
  if (call.input === undefined || call.signal.aborted) own.end();
  else call.input.once("close", () => own.end()).pipe(own);
  const stream = isTerminal
    ? Readable.from(untilDetachKeys(own, () => call.end(), detachKeys))
    : own;
  const headers = { "content-type": "application/octet-stream" };
  client
    .call("POST /v1/sandboxes/{id}/processes/{pid}/input", {
      params,
      query: { end: endsInput && !isTerminal },
      stream,
      headers,
      silenceMs: 0,
    })
    // The command may exit before its input ends.
    .catch(() => undefined);
}

/**
 * Passes on the events of a process, as fast as the slowest client reads.
 * @returns the exit code; undefined if the connection was lost, which the clients are told
 */
export async function relayProcess(
  client: Client,
  {
    params,
    response,
    onStarted,
  }: {
    params: { id: string };
    response: StreamedResponse<ProcessLine>;
    onStarted?: (pid: number, config: ProcessLine["config"]) => void;
  },
  attachments: readonly Attachment[],
): Promise<number | undefined> {
  const write = (source: "stdout" | "stderr", bytes: Buffer) =>
    Promise.all(
      attachments
        .filter((one) => one[source])
        .map(({ call, isTerminal }) => call.output(source, bytes, isTerminal)),
    );
  let exitCode: number | undefined;
  try {
    // Reads on after the exit, because only a finished response leaves its connection usable.
    for await (const { started, config, stdout, stderr, exited } of readJsonLines(response)) {
      if (started !== undefined) {
        onStarted?.(started.pid, config);
        for (const one of attachments) sendInput(client, { ...params, pid: started.pid }, one);
      }
      if (stdout !== undefined) await write("stdout", Buffer.from(stdout, "base64"));
      if (stderr !== undefined) await write("stderr", Buffer.from(stderr, "base64"));
      if (exited !== undefined)
        exitCode = exited.signal === 0 ? exited.code : SIGNALLED + exited.signal;
    }
  } catch {
    // A broken stream means the same as one that ends without an exit.
  }
  if (exitCode === undefined)
    await write(
      "stderr",
      Buffer.from("templatecenter: the connection to the container was lost\n"),
    );
  return exitCode;
}

export const resizeTerminal = async (client: Client, params: ProcessParams, call: Exchange) => {
  const terminal = toTerminal([Number(call.text("h")), Number(call.text("w"))]);
  await client
    .call("PUT /v1/sandboxes/{id}/processes/{pid}", { params, body: { terminal } })
    .catch(ignoreErrors("not_found"));
  call.send(200);
};

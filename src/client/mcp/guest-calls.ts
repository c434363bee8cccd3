/** Runs commands and reads files for an agent, with bounded time and output. */
import { isUtf8 } from "node:buffer";
import type { CliIo } from "../api/io.ts";
import { runProcess } from "../sandboxes/process-stream.ts";
import { BoundedOutput } from "./bounded-output.ts";
import { McpSession } from "./session.ts";

const SIGKILL = 9;
/** A process in the background may keep the output open after the command was killed. */
const KILL_WAIT_MS = 5_000;
export const MAX_READ_BYTES = 32_768;

interface AgentCommand {
  readonly command: string;
  readonly working_dir?: string | undefined;
  readonly timeout_s: number;
  readonly background: boolean;
}

export async function runForAgent(
  { io, client }: McpSession,
  sandboxId: string,
  wanted: AgentCommand,
  cancelled: AbortSignal,
) {
  const output = { stdout: new BoundedOutput(), stderr: new BoundedOutput() };
  const write: CliIo["write"] = async (bytes, to) => output[to ?? "stdout"].add(bytes);
  const leaving = new AbortController();
  const result: { exit_code?: number; timed_out?: true } = {};
  const forwardSignals = (send: (signal: number) => void) => {
    const kill = () => {
      result.timed_out = true;
      send(SIGKILL);
      io.clock.after(KILL_WAIT_MS, () => leaving.abort());
    };
    const timer = io.clock.after(cancelled.aborted ? 0 : wanted.timeout_s * 1_000, kill);
    cancelled.addEventListener("abort", kill);
    return () => {
      timer.cancel();
      cancelled.removeEventListener("abort", kill);
    };
  };
  const flags = { workdir: wanted.working_dir, detach: wanted.background };
  try {
    result.exit_code = await runProcess({ ...io, write }, client, {
      sandboxId,
      command: ["sh", "-c", wanted.command],
      flags,
      forwardSignals,
      signal: leaving.signal,
    });
  } catch (error) {
    if (!leaving.signal.aborted) throw error;
  }
  if (wanted.background) return { started: true };
  return { ...result, stdout: output.stdout.toString(), stderr: output.stderr.toString() };
}

export async function readForAgent(
  { client }: McpSession,
  id: string,
  { path, offset }: { path: string; offset: number },
  signal: AbortSignal,
) {
  const parts: Buffer[] = [];
  let position = 0;
  for await (const part of (await client.stream("GET /v1/sandboxes/{id}/files", {
    params: { id },
    query: { path },
    signal,
  })) as AsyncIterable<Buffer>) {
    if (position + part.length > offset) parts.push(part.subarray(Math.max(0, offset - position)));
    position += part.length;
    if (position > offset + MAX_READ_BYTES) break;
  }
  const read = Buffer.concat(parts);
  // The limit may fall into a character.
  const text = [0, 1, 2, 3]
    .map((less) => read.subarray(0, MAX_READ_BYTES - less))
    .find((one) => isUtf8(one) && !one.includes(0));
  const [bytes, encoding] = text
    ? ([text, "utf8"] as const)
    : ([read.subarray(0, MAX_READ_BYTES), "base64"] as const);
  return {
    content: bytes.toString(encoding),
    encoding,
    ...(bytes.length < read.length && { next_offset: offset + bytes.length }),
  };
}

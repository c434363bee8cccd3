/**
 * Adds lines to a sandbox's log. The guest numbers the log's bytes, so they go through its kernel.
 */
import type { AgentConnection } from "./agent-connection.ts";
import { REQUEST } from "./frames.ts";

const FOR_WRITING = 1;
/** The lowest priority that the agent passes on to the log. */
const WARNING = 4;

export async function writeKernelLog(connection: AgentConnection, line: string): Promise<void> {
  const stream = connection.open(REQUEST.open, FOR_WRITING, 0o600, 0, 0, 0n, "/dev/kmsg");
  await stream.feed([Buffer.from(`<${WARNING}>${line}\n`)], stream.collect());
}

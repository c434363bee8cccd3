/** Starts `templatecenter mcp` through the official SDK's client, until the end of the test. */
import { Client } from "@modelcontextprotocol/client";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { onTestFinished } from "vitest";
import { buildExecutable } from "../../support/build.ts";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { scaled } from "../../support/time-scale.ts";

export async function connectMcp(daemon: TestDaemon, ...flags: string[]) {
  const client = new Client({ name: "test", version: "1" });
  const args = [await buildExecutable(), "--data-dir", daemon.dataDir, "mcp", ...flags];
  const env = { XDG_STATE_HOME: `${daemon.dataDir}/client-state` };
  const transport = new StdioClientTransport({ command: process.execPath, args, env });
  await client.connect(transport);
  onTestFinished(() => client.close());
  const progress: string[] = [];
  const callTool = (name: string, input: Row = {}) =>
    client.callTool(
      { name, arguments: input },
      { timeout: scaled(120_000), onprogress: ({ message = "" }) => progress.push(message) },
    );
  const call = async (name: string, input: Row = {}): Promise<Row> => {
    const result = await callTool(name, input);
    if (result.isError) throw new Error(JSON.stringify(result.content));
    return result.structuredContent as Row;
  };
  const run = (box: Row, command: string, more: Row = {}) =>
    call("run_command", { ...box, command, timeout_s: scaled(50_000) / 1_000, ...more });
  /** Returns the output of a command that must succeed. */
  const sh = async (box: Row, command: string, more: Row = {}): Promise<string> => {
    const result = await run(box, command, more);
    if (result["exit_code"] !== 0) throw new Error(`${command}: ${JSON.stringify(result)}`);
    return result["stdout"] as string;
  };
  const fork = async (box: Row): Promise<Row> => ({
    sandbox_id: ((await call("fork_sandbox", box))["sandbox_ids"] as string[])[0],
  });
  return { client, transport, progress, callTool, call, run, sh, fork };
}

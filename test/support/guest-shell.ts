/** Runs shell commands in a sandbox through the API, without the cost of a command-line client. */
import type { Row, TestDaemon } from "./daemon.ts";

interface ProcessEvent {
  readonly stdout?: string;
  readonly stderr?: string;
  readonly exited?: { readonly code: number };
  readonly error?: Row;
}

/**
 * Responds like `TestDaemon.request`. A command that has ended has `exit_code` and `output`, with
 * both of its streams. A stream that ends earlier has the status 599.
 */
export async function requestShell(
  daemon: TestDaemon,
  sandbox: string,
  script: string,
): Promise<{ status: number; body: Row }> {
  const response = await daemon.fetch(daemon.url, `/v1/sandboxes/${sandbox}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ command: ["/bin/sh", "-c", script] }),
  });
  const text = await response.text();
  if (!response.ok) return { status: response.status, body: JSON.parse(text) as Row };
  const events = text
    .split("\n")
    .flatMap((line) => (line ? (JSON.parse(line) as ProcessEvent) : []));
  const { exited, error = { code: "no_answer" } } = events.at(-1) ?? {};
  if (exited === undefined) return { status: 599, body: error };
  const parts = events.map(({ stdout, stderr }) => Buffer.from(stdout ?? stderr ?? "", "base64"));
  return { status: 200, body: { exit_code: exited.code, output: Buffer.concat(parts).toString() } };
}

/** @returns the output @throws unless the command succeeds */
export async function runShell(daemon: TestDaemon, sandbox: string, script: string) {
  const { body } = await requestShell(daemon, sandbox, script);
  if (body["exit_code"] === 0) return String(body["output"]);
  throw new Error(`${script} in ${sandbox}: ${JSON.stringify(body)}`);
}

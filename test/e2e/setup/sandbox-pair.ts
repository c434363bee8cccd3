/** Two nodes, of which `a` runs the sandbox `one`, and ways to reach into that sandbox. */
import { once } from "node:events";
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { request, type IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect } from "vitest";
import type { ProcessEvent } from "../../../src/domain/index.ts";
import { buildExecutable } from "../../support/build.ts";
import type { TestDaemon } from "../../support/daemon.ts";
import { startMember, startWebDaemon } from "../../support/guest-daemon.ts";

export let dir: string;
export let a: TestDaemon;
export let b: TestDaemon;
export let main = "";

/** Registers this setup's hooks in the calling test file. */
export function useSandboxPair(): void {
  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), "tc-processes-"));
    main = await buildExecutable();
    const web = await startWebDaemon();
    a = web.daemon;
    b = await startMember(a, "b");
    const run = { template_id: web.templateId, sandbox_id: "one", env: { OWN: "of one" } };
    expect((await a.request("POST", "/v1/sandboxes", run)).status).toBe(201);
  });
  afterAll(async () => {
    for (const daemon of [a, b]) await daemon.remove();
    rmSync(dir, { recursive: true });
  });
}

/** Runs the command line against a node, with input. */
export function cli(node: TestDaemon, args: string[], input: Buffer | string = "") {
  const child = spawn(process.execPath, [main, "--data-dir", node.dataDir, ...args]);
  const output: { stdout: Buffer[]; stderr: Buffer[] } = { stdout: [], stderr: [] };
  child.stdout.on("data", (bytes: Buffer) => output.stdout.push(bytes));
  child.stderr.on("data", (bytes: Buffer) => output.stderr.push(bytes));
  child.stdin.on("error", () => undefined);
  child.stdin.end(input);
  return new Promise<{ code: number | null; stdout: string; stderr: string }>((resolve) =>
    child.once("close", (code) =>
      resolve({
        code,
        stdout: Buffer.concat(output.stdout).toString(),
        stderr: Buffer.concat(output.stderr).toString(),
      }),
    ),
  );
}

/** Runs a command through the API. */
export async function run(node: TestDaemon, body: object, sandbox = "one") {
  const response = await fetch(`${node.url}/v1/sandboxes/${sandbox}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  if (!response.ok) return (await response.json()) as { detail: string; stdout?: undefined };
  const events = (await response.text())
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as ProcessEvent);
  const stdout = Buffer.concat(events.map((one) => Buffer.from(one.stdout ?? "", "base64")));
  return { stdout: stdout.toString(), code: events.at(-1)?.exited?.code, detail: undefined };
}

/** Sends a request with a Host header, which fetch does not allow. */
export async function fetchPort(node: TestDaemon, headers: Record<string, string>) {
  const requested = request(node.url, { headers }).end();
  const [response] = (await once(requested, "response")) as [IncomingMessage];
  return { status: response.statusCode, text: await text(response) };
}

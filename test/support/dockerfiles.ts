/** Builds Dockerfiles with a daemon of a test. */
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestDaemon } from "./daemon.ts";

/** Writes files below a folder, with the folders that they need. */
export function writeFiles(dir: string, files: Readonly<Record<string, string | Buffer>>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(join(dir, dirname(name)), { recursive: true });
    writeFileSync(join(dir, name), content);
  }
}

/** Runs a shell command in a new sandbox of a template, and returns all that it writes. */
export const inSandbox = (daemon: TestDaemon, template: string, command: string) =>
  runInSandbox(daemon, template, ["/bin/sh", "-c", command]);

/** Does the same with a program and its arguments. */
export async function runInSandbox(
  daemon: TestDaemon,
  template: string,
  command: readonly string[],
): Promise<string> {
  const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id: template });
  const id = String(body["sandbox_id"]);
  const done = await daemon.cli(["sandbox", "exec", id, "--", ...command]);
  await daemon.request("DELETE", `/v1/sandboxes/${id}`);
  return done.stdout + done.stderr;
}

/** A daemon with three VM workers, which a test can end. Its sandboxes go after each test. */
import { randomUUID } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, afterEach, beforeAll, expect } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";

const PRELOAD = fileURLToPath(new URL("./crash-workers.mjs", import.meta.url));
const CRASH_FILE = join(tmpdir(), `tc-crash-${randomUUID()}`);
const DEATH = "a thread that runs VMs has ended; another one takes its sandboxes";

export let daemon: TestDaemon;
let template_id: string;

/** Registers this setup's hooks in the calling test file. */
export function useWorkerNode(): void {
  beforeAll(async () => {
    const env = {
      CRASH_FILE,
      TEMPLATECENTER_VM_WORKERS: "3",
      NODE_OPTIONS: `--require ${JSON.stringify(PRELOAD)}`,
    };
    ({ daemon, templateId: template_id } = await startWebDaemon([], { env }));
  });
  afterEach(async () => {
    for (const { sandbox_id } of await daemon.items("/v1/sandboxes")) {
      await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
    }
  });
  afterAll(() => daemon.remove());
}

export async function cli(...args: string[]): Promise<string> {
  const done = await daemon.cli(args);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
}

export const sh = (id: string, script: string) =>
  cli("sandbox", "exec", id, "--", "sh", "-c", script);

export const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);

export async function post(path: string, body: Row = {}): Promise<Row> {
  const response = await daemon.request("POST", `/v1/sandboxes${path}`, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
}

export const toStart = (sandbox_id: string, more: Row = {}) => ({
  template_id,
  sandbox_id,
  ...more,
});
export const run = (sandbox_id: string, more: Row = {}) => post("", toStart(sandbox_id, more));

const countDeaths = (): number => daemon.output.split(DEATH).length - 1;

/** Ends the threads of all three workers, which must have started. */
export async function crashWorkers(): Promise<void> {
  const before = countDeaths();
  daemon.signal("SIGALRM");
  await waitFor("the workers' ends", () => countDeaths() >= before + 3);
}

/** Runs work during which a worker dies, right after it has renamed or linked a file to such a path. */
export async function crashAfterCreating<T>(to: RegExp, work: () => Promise<T>): Promise<T> {
  const before = countDeaths();
  await writeFile(CRASH_FILE, to.source);
  const result = await work();
  await waitFor("the worker's end", () => countDeaths() > before);
  return result;
}

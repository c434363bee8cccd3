/** A sandbox that is deleted at its end waits for the disk only when something is to last. */
import { randomUUID } from "node:crypto";
import { readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

const PRELOAD = fileURLToPath(new URL("./setup/log-flushes.mjs", import.meta.url));
const FLUSH_LOG = join(tmpdir(), `tc-flushes-${randomUUID()}`);
const TRANSIENT = { idle: true, delete_when: "stopped" };

let daemon: TestDaemon;
let template_id: string;

beforeAll(async () => {
  const env = { FLUSH_LOG, NODE_OPTIONS: `--require ${JSON.stringify(PRELOAD)}` };
  ({ daemon, templateId: template_id } = await startWebDaemon([], { env }));
});
afterAll(async () => {
  await daemon.remove();
  await rm(FLUSH_LOG, { force: true });
});

/** @returns the files of the sandbox that were flushed before the response */
async function post(id: string, path: string, body: Row = {}): Promise<string[]> {
  await writeFile(FLUSH_LOG, "");
  const response = await daemon.request("POST", `/v1/sandboxes${path}`, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  const paths = (await readFile(FLUSH_LOG, "utf8")).split("\n");
  return paths.flatMap((one) => one.split(`/sandboxes/${id}/`)[1] ?? []);
}

const run = (sandbox_id: string, more: Row) =>
  post(sandbox_id, "", { template_id, sandbox_id, ...more });

test("its start flushes nothing, and its pause flushes what the next daemon needs", async () => {
  expect(await run("paused", TRANSIENT)).toEqual([]);
  expect(await post("paused", "/paused/pause")).toEqual(
    expect.arrayContaining(["vm.json", "driver"]),
  );
});

test("a stop that keeps it flushes what the start of any other sandbox flushes", async () => {
  const needed = await run("synced", { ...TRANSIENT, disk_sync: true });
  expect(needed).toContain("vm.json");
  expect(await run("kept", TRANSIENT)).toEqual([]);
  const flushed = await post("kept", "/kept/stop", { keep: true, grace_s: 0 });
  const withoutIds = (paths: string[]) => paths.map((path) => path.replaceAll(/[\da-f-]{8,}/g, ""));
  expect(withoutIds(flushed)).toEqual(expect.arrayContaining(withoutIds(needed)));
  expect(await daemon.get("/v1/sandboxes/kept")).toMatchObject({ status: "STOPPED" });
});

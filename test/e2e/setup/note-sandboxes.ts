/** For each test a daemon whose real sandboxes keep a note, which shows a snapshot's moment. */
import { afterEach, beforeEach, expect } from "vitest";
import { fetchSandbox } from "../../support/fetch-sandbox.ts";
import { TestDaemon, type Row } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";

export let daemon: TestDaemon;
export let templateId: string;

/** Registers this setup's hooks in the calling test file. */
export function useNoteSandboxes(): void {
  beforeEach(async () => {
    ({ daemon, templateId } = await startWebDaemon());
  });

  afterEach(async () => {
    await daemon.remove();
  });
}

export async function start(template_id: string, sandbox_id: string): Promise<Row> {
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", {
    template_id,
    sandbox_id,
  });
  expect({ status, body }).toMatchObject({ status: 201, body: { status: "RUNNING" } });
  return body;
}
export const note = async (sandbox: Row, word = "") =>
  (await fetchSandbox(sandbox, `/cgi-bin/note?${word}`)).trim();
export async function snapshot(sandboxId: string, body: Row = {}): Promise<string> {
  const response = await daemon.request("POST", `/v1/sandboxes/${sandboxId}/snapshots`, body);
  expect(response).toMatchObject({ status: 201, body: { status: "READY", operation: "CREATE" } });
  return String(response.body["snapshot_id"]);
}

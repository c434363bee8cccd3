/** A daemon with templates, a tag and a snapshot, and its backups. */
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { change, documented, freeze, openSite, runs, type Site } from "../../support/recovery.ts";

export let site: Site;
export let old: TestDaemon;
let web: string;
export let pinned: string;
export let committed: string;
export let snapshot: string;
export let before: Row[];

export const file = (name: string) => ({ FILE: join(site.dir, name) });
export const seenBy = async (node: TestDaemon) => [
  await node.get("/v1/tags/prod"),
  { ...(await node.get(`/v1/templates/${web}/request`)), request_id: "" },
];

/** Registers this setup's hooks in the calling test file. */
export function useBackupSource(): void {
  beforeAll(async () => {
    site = await openSite();
    old = await site.start("old", ["--retention-keep-last", "7"]);
    const container_overrides = { envs: [{ key: "MODE", value: "kept" }] };
    web = await site.build(old, { display_name: "web", container_overrides });
    pinned = await site.build(old, { distribution_scope: ["old"] });
    for (const template_id of [pinned, web])
      await change(old, "PUT", "/v1/tags/prod", { template_id });
  });
  afterAll(() => site.remove());
}

/** Adds a snapshot and a commit, and writes the backups `small` and `all`. */
export async function backUpWithSnapshot(): Promise<void> {
  snapshot = await freeze(old, web);
  const job = await change(old, "POST", "/v1/templates/commit", {
    sandbox_id: await runs(old, web),
  });
  committed = (await old.ended(String(job["job_id"]))).template_id;
  before = await seenBy(old);
  await documented(old, "backup FILE --records-only", file("small"));
  await documented(old, "backup FILE --artifacts", file("all"));
}

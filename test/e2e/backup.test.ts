/** Backups of a running daemon, restored into new ones. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { beforeAll, expect, it } from "vitest";
import { readBackup, readUsage } from "../../src/daemon/control/backups/read.ts";
import { loadConfig } from "../../src/daemon/host/config.ts";
import { documented, grow, runs } from "../support/recovery.ts";
import {
  backUpWithSnapshot,
  before,
  committed,
  file,
  old,
  pinned,
  seenBy,
  site,
  snapshot,
  useBackupSource,
} from "./setup/backup-source.ts";

useBackupSource();

beforeAll(backUpWithSnapshot);

it("writes a small, private file with the settings, and says what it does not protect", async () => {
  const { mode, size } = await stat(file("small").FILE);
  expect(mode & 0o777).toBe(0o600);
  expect(size).toBeLessThan(20_000);
  const { stdout, stderr } = await documented(old, "restore FILE --check", file("small"));
  expect(stdout).toContain("templates: 3\nsnapshots: 1\ntags: 2\n");
  expect(stderr).toContain("no registry can rebuild 2 ");
  const { stdout: text } = await documented(old, "restore FILE --settings", file("small"));
  const { config } = loadConfig({
    flags: {},
    environment: {},
    hostname: "",
    file: { path: "", text },
  });
  expect(config).toMatchObject({ node_id: "old", retention_keep_last: 7 });
});

it("refuses a blank name and a folder's name before it asks for a backup", async () => {
  const blank = await documented(old, "backup FILE", { FILE: "" }, 2);
  expect(blank.stderr).toContain("the name of the file to write is blank");
  const folder = await documented(old, "backup FILE", { FILE: `${site.dir}/new/` }, 2);
  expect(folder.stderr).toContain("new/ ends with a slash");
});

it("restores a whole new cluster without the registry", async () => {
  const [a, b] = await Promise.all([site.start("a"), site.start("b")]);
  await grow([a], [b]);
  const pulls = site.registry.blobRequests;
  expect((await documented(b, "restore FILE", file("all"))).stdout).toContain("ready: 4\n");
  expect(await seenBy(b)).toEqual(before);
  let seconds = 0;
  for await (const rows of readUsage(await readBackup(createReadStream(file("all").FILE)))) {
    for (const { counters } of rows) seconds += counters.sandbox_seconds;
  }
  expect(seconds).toBeGreaterThan(0);
  await documented(a, "restore FILE --merge", file("small"));
  expect(await a.items("/v1/usage?since=2020-01-01T00:00:00Z")).toMatchObject([
    { sandbox_seconds: expect.closeTo(seconds, 2) },
  ]);
  expect(await b.items("/v1/sandboxes")).toMatchObject([
    { status: "PAUSED" },
    { status: "PAUSED" },
  ]);
  for (const id of ["prod", pinned, committed]) await runs(a, id);
  await runs(b, snapshot);
  expect(site.registry.blobRequests).toBe(pulls);

  // A merge says what to do about a template whose only node is gone.
  await site.build(b, { distribution_scope: ["a"] });
  await documented(b, "backup FILE --records-only", file("limited"));
  await documented(b, "cluster remove NODE --accept-data-loss", { NODE: "a" });
  const { stdout } = await documented(b, "restore FILE --merge", file("limited"), 1);
  expect(stdout).toContain("it is limited to a, which the cluster lacks");
});

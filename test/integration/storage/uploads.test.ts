/** Uploads on a real disk: their owners after a restart, their expiry, and their deletion. */
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import {
  createClusterUploads,
  type ClusterUploadDeps,
} from "../../../src/daemon/control/builds/upload-rpc.ts";
import { UPLOAD_KEPT_MS, Uploads } from "../../../src/daemon/control/builds/uploads.ts";
import { realRandom } from "../../../src/system/random.ts";
import { recordedLog } from "../../support/storage.ts";
import { realClock } from "../../support/real-clock.ts";
import { indexLists } from "../../support/records.ts";

const [NAME, ID, OLD] = ["1", "2", "3"].map((digit) => digit.repeat(64)) as [
  string,
  string,
  string,
];

async function withUpload() {
  const dir = await mkdtemp(join(tmpdir(), "tc-uploads-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const open = async (aheadMs = 0) => {
    const space = { reserve: async () => ({ wrote: () => undefined, release: () => undefined }) };
    const clock = { ...realClock, now: () => realClock.now() + aheadMs };
    const uploads = new Uploads({ dir, space, clock, random: realRandom, log: recordedLog() });
    await uploads.load();
    return uploads;
  };
  const options = { isNamed: true, storeAs: ID, project: "acme" };
  await (await open()).receive(NAME, Readable.from([Buffer.from("bytes")]), options);
  return { dir, open };
}

test("a restart keeps owners and uploads of earlier releases, and removes cut-off parts", async () => {
  const { dir, open } = await withUpload();
  await writeFile(join(dir, OLD), "old");
  await writeFile(join(dir, `${OLD}.cut.part`), "cut");
  expect((await open()).listOwn()).toMatchObject([
    { id: ID, bytes: 5, origin: { name: NAME, project: "acme" } },
    { id: OLD, bytes: 3, origin: undefined },
  ]);
  expect((await readdir(dir)).sort()).toEqual([ID, `${ID}.json`, OLD]);
});

test("the record of an owner stays as long as its upload is used", async () => {
  const { dir, open } = await withUpload();
  const later = await open(2 * UPLOAD_KEPT_MS);
  await later.own(ID);
  await later.sweep();
  expect((await readdir(dir)).sort()).toEqual([ID, `${ID}.json`]);
  const last = await open(4 * UPLOAD_KEPT_MS);
  await last.sweep();
  expect([await readdir(dir), last.listOwn()]).toEqual([[], []]);
});

test("an upload that an active build needs is not deleted", async () => {
  const own = await (await withUpload()).open();
  const steps = [{ type: "copy", upload: ID, sources: ["."], to: "/" }];
  const job = { job_id: "job-1", status: "RUNNING", build: { stages: [{ image: "x", steps }] } };
  const cluster = createClusterUploads({
    own,
    transport: { handle: () => undefined },
    members: { self: "a", others: () => [] },
    records: { index: indexLists(() => [job]), get: () => job },
  } as unknown as ClusterUploadDeps);
  expect((await cluster.list("acme")).items).toMatchObject([{ sha256: NAME, used_by: ["job-1"] }]);
  await expect(cluster.delete(ID, NAME)).rejects.toMatchObject({ code: "upload_in_use" });
  job.status = "READY";
  await cluster.delete(ID, NAME);
  expect(own.listOwn()).toEqual([]);
});

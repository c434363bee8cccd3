/** Tests the overview's problems, and how jobs and sizes are shown. */
import { expect, test } from "vitest";
import type { JobInfo, Overview } from "../../../src/domain/index.ts";
import { attentionList, tiles } from "../../../src/ui/fragments/overview-parts.ts";
import { jobProgress, progressBar } from "../../../src/ui/fragments/job-progress.ts";
import { jobRow } from "../../../src/ui/fragments/job-row.ts";
import { templateRow } from "../../../src/ui/fragments/template-row.ts";
import { jobSentence } from "../../../src/ui/models/jobs.ts";
import { aJob, aNode, aTemplate } from "../../support/fake-http-service.ts";

const AT = "2026-01-02T03:04:05.000Z";
const problem = (subject: string, name?: string): Overview["attention"][number] => ({
  subject,
  kind: "template",
  since: AT,
  why: "no <such> image",
  next: "run `tpl redo x`",
  ...(name === undefined ? {} : { name }),
});
const overview = (change: Partial<Overview>): Overview => ({
  node: aNode(),
  templates: {},
  jobs: {},
  sandboxes: 0,
  active_jobs: [],
  attention: [],
  ...change,
});
const markup = async (content: unknown): Promise<string> => String(await content);

test("problems have the template's name and id, and settled ones are folded away", async () => {
  const attention = [problem("tpl-1", "web"), problem("tpl-2")];
  const view = await markup(attentionList(overview({ attention, settled: [problem("tpl-0")] }), 0));
  expect(view).toMatch(/href="\/ui\/templates\/tpl-1">web<\/a>/);
  expect(view).toMatch(/href="\/ui\/templates\/tpl-2">tpl-2<\/a>/);
  expect(view).toContain("no &lt;such&gt; image");
  expect(view).toContain("<code>tpl redo x</code>");
  expect(view).toMatch(/<details id="settled">[\s\S]*1 earlier failure[\s\S]*tpl-0/);
  const calm = await markup(attentionList(overview({ settled: [problem("tpl-0")] }), 0));
  expect(calm).toContain("Nothing needs your attention.");
  expect(calm).toContain("1 earlier failure");
});

test.each([
  ["PULLING", 5],
  ["DISTRIBUTING", 70],
] as const)("the bar of a job that failed at %s stops at %i %%", async (phase, percent) => {
  const job = aJob({ status: "FAILED", phase, progress: 100 });
  const bar = await markup(progressBar(job));
  expect(bar).toContain(`value="${percent}"`);
  expect(bar).toContain(`Stopped at ${percent} %`);
});

const operation = (name: JobInfo["operation"], change: Partial<JobInfo> = {}): JobInfo =>
  aJob({
    operation: name,
    resource_type: "snapshot",
    resource_id: "snap-1",
    status: "READY",
    phase: "READY",
    progress: 100,
    ended_at: AT,
    phases: [],
    ...change,
  });

test.each([
  ["SNAPSHOT_CREATE", "Snapshot taken"],
  ["SNAPSHOT_ROLLBACK", "Sandbox rolled back"],
  ["SNAPSHOT_DELETE", "Snapshot deleted"],
] as const)("a successful %s says so, not how many nodes are ready", async (name, text) => {
  const job = operation(name);
  const row = await markup(jobRow(job, "before", 0));
  expect(row).toContain(text);
  expect(row).not.toContain("of 1 ready");
  expect(row).toMatch(/href="\/ui\/snapshots\/snap-1">before<\/a>/);
  expect(jobSentence(job, 0)).toMatch(new RegExp(`^${text} in `));
  expect(await markup(jobProgress(job, 0))).not.toContain("Pulling");
});

test("a template's size is that of its files, never the free space of its sandboxes", async () => {
  const sizes = { artifact_size_bytes: 10.2 * 2 ** 30, artifact_data_bytes: 4 * 2 ** 20 };
  const elsewhere = aTemplate(sizes);
  const here = { ...elsewhere, artifact_disk_bytes: 5 * 2 ** 20 };
  expect(await markup(templateRow(here, undefined, new Set(), 0))).toMatch(
    /4 MiB[\s\S]*5 MiB on disk/,
  );
  const row = await markup(templateRow(elsewhere, undefined, new Set(), 0));
  expect(row).not.toContain("on disk");
  expect(row).toContain("4 MiB");
  expect(row).not.toContain("GiB");
});

test("the overview counts ended jobs in plain words", async () => {
  const view = await markup(tiles(overview({ jobs: { READY: 5, FAILED: 1 } })));
  expect(view).toContain("5 succeeded · 1 failed");
});

/** Retention, garbage collection and the reports of why, on a real daemon's page. */
import { expect, test } from "vitest";
import type { RetentionReport } from "../../src/domain/index.ts";
import { confirmAction, followLink, pressButton } from "../support/page-forms.ts";
import { useOperatorSite } from "./operator-site.ts";

const { site, build, text } = useOperatorSite();

test("a tried rule deletes the templates that the command would delete", async () => {
  const { daemon, page } = site;
  // A name's tag would keep its earlier templates.
  for (const writable_layer_size of ["1Gi", "2Gi"]) {
    const { job_id } = await daemon.submit({ source_image_ref: site.image, writable_layer_size });
    await daemon.ended(job_id);
  }
  const listDue = async () => {
    const { body } = await daemon.request("POST", "/v1/retention?dry_run=true&keep_last=1");
    return (body as RetentionReport).items.filter(({ kept_by }) => kept_by === "");
  };
  const due = await listDue();
  expect(due).not.toEqual([]);
  await page.goto(`${daemon.url}/ui/storage/retention`);
  await page.getByLabel("Keep last").fill("1");
  await page.getByLabel("Unused for").fill("30d");
  await pressButton(page, "Try");
  await page.getByText("unused for 30 days").waitFor();
  await followLink(page, "Delete these now");
  const dialog = page.getByRole("dialog");
  await dialog.getByText("templatecenter retention --keep-last 1 --unused-ttl 30d").waitFor();
  await pressButton(page, "Delete them");
  await page.getByText(`Retention deleted ${due.length} template`).waitFor();
  expect(await listDue()).toEqual([]);
});

test("garbage collection is audited as the API's request, and reading the pages is not", async () => {
  const { daemon, page } = site;
  const readAudit = async () => JSON.stringify(await daemon.items("/v1/audit"));
  const before = await readAudit();
  await page.goto(`${daemon.url}/ui/storage/retention`);
  await page.goto(`${daemon.url}/ui/storage`);
  await page.getByRole("table", { name: "Data folders" }).waitFor();
  expect(await readAudit()).toBe(before);
  await confirmAction(page, "Collect garbage", "Collect garbage");
  await page.getByText("Garbage collection removed 0 artifacts").waitFor();
  expect(await readAudit()).toContain("/v1/gc");
});

test("an artifact's page follows its references", async () => {
  const { daemon, page } = site;
  const { artifact_id: id } = await daemon.get("/v1/templates/api");
  await page.goto(`${daemon.url}/ui/artifacts/${String(id)}`);
  const references = "[aria-label=References]";
  expect(await text(references)).not.toContain("later");
  await build("later", site.image);
  await page.locator(references).getByRole("link", { name: "later" }).waitFor();
});

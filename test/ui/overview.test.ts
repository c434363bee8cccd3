/** Uses a real daemon's page, with failures, snapshots and sandboxes, on a desktop and a phone. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Page } from "playwright-core";
import { afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { useOperatorSite } from "./operator-site.ts";

const { site, text } = useOperatorSite();
let daemon: TestDaemon;
let page: Page;

beforeAll(() => {
  ({ daemon, page } = site);
});
beforeEach(async () => {
  await page.setViewportSize({ width: 1280, height: 900 });
  await page.goto(`${daemon.url}/ui/`);
});
afterEach(() => expect(site.problems.splice(0)).toEqual([]));

test("the overview lists the failure that nobody has fixed, and folds the other away", async () => {
  expect(await text("#attention > ul")).toContain("broken");
  expect(await text("#attention > ul")).not.toContain("web");
  const settled = page.locator("#settled");
  await settled.getByText("1 earlier failure").click();
  await settled.getByRole("link", { name: "web" }).waitFor();
});

test("snapshots are no templates in counts and lists, on the page and in the terminal", async () => {
  expect(await text('#tiles a[href="/ui/templates"]')).toMatch(/Templates\s+4\s/);
  expect(await text("#recent-templates")).not.toContain("before");
  await page.goto(`${daemon.url}/ui/templates`);
  expect(await page.locator("#templates tbody tr").count()).toBe(4);
  expect((await daemon.cli(["tpl", "list"])).stdout).not.toContain("snap-");
  expect((await daemon.cli(["snapshot", "list"])).stdout).toContain("before");
  const kinds = async (query: string) =>
    new Set((await daemon.items(`/v1/templates${query}`)).map(({ kind }) => kind));
  expect(await kinds("?kind=template")).toEqual(new Set(["template"]));
  // Programs for the first release expect both.
  expect(await kinds("")).toEqual(new Set(["template", "snapshot"]));
});

test("the size on disk is what the files take, and far below the template's own", async () => {
  const one = await daemon.get("/v1/templates/web");
  const digest = String(one["artifact_digest"]).replace("sha256:", "");
  const files = ["rootfs.ext4", "chunks.bin"].map((name) =>
    join(daemon.dataDir, "artifacts/sha256", digest, name),
  );
  const { stdout } = await promisify(execFile)("du", ["-c", "-B1", ...files]);
  const total = Number(/(\d+)\s+total/.exec(stdout)?.[1]);
  expect(one["artifact_disk_bytes"]).toBe(total);
  const artifact = await daemon.get(`/v1/artifacts/${String(one["artifact_id"])}`);
  expect(one["artifact_data_bytes"]).toBe(artifact["data_bytes"]);
  expect(Number(one["artifact_size_bytes"])).toBeGreaterThan(20 * total);
});

test("a failed job's bar stops where it failed, and a snapshot's job says what it did", async () => {
  await page.goto(`${daemon.url}/ui/jobs`);
  await page.locator("#jobs").getByText("Snapshot taken").waitFor();
  expect(await text("#jobs")).not.toContain("0 of 1");
  await page.locator("#jobs tr", { hasText: "broken" }).locator("a.row").click();
  await page.getByText("Stopped at 5 %").waitFor();
  expect(await page.locator("progress").getAttribute("value")).toBe("5");
});

test("the overview shows what the node uses, and draws its history", async () => {
  expect(await text('[aria-label="Use of the nodes"] tbody')).toMatch(
    /1 running\s+[\d.]+ .iB used · [\d.]+ .iB free/,
  );
  await page.locator("#graphs svg").nth(3).waitFor();
  await followLink(page, "Last day");
  await page.getByRole("heading", { name: "Use in the last day" }).waitFor();
  const memory = page.locator("figure", { hasText: "Memory" });
  await memory.locator("svg").hover();
  await memory.getByText(/^at \d\d:\d\d$/).waitFor();
});

test("the page, the API and the command have the same findings of doctor", async () => {
  const printed = JSON.parse((await daemon.cli(["doctor", "--json"])).stdout) as { items: Row[] };
  const checks = (await daemon.items("/v1/doctor")).map(({ check }) => String(check));
  expect(printed.items.map(({ check }) => check)).toEqual(["Node.js", ...checks]);
  await followLink(page, "Doctor");
  await page.getByRole("heading", { name: "Doctor" }).waitFor();
  expect((await page.locator("tbody th").allInnerTexts()).sort()).toEqual(checks.sort());
});

test("a project is created with limits, and a wrong limit keeps what was typed", async () => {
  await page.goto(`${daemon.url}/ui/new-project`);
  await fillForm(page, { Name: "acme", Memory: "much", "Time paused": "7d" });
  await pressButton(page, "Create project");
  await page.getByRole("alert").getByText("must be MiB").waitFor();
  // The browser reports the status of the refused form.
  site.problems.length = 0;
  await fillForm(page, { Memory: "2048", Disk: "512", "Private addresses": "10.0.0.0/8" });
  await page.getByText("project create acme --max-memory 2Gi --max-disk 512Mi").waitFor();
  await pressButton(page, "Create project");
  await page.getByText("The project was created.").waitFor();
  expect(await daemon.get("/v1/projects/acme")).toMatchObject({
    max_memory_mib: 2_048,
    max_disk_bytes: 512 * 2 ** 20,
    max_paused_s: 604_800,
    private_addresses: ["10.0.0.0/8"],
  });
  await page.locator("#graphs svg").nth(3).waitFor();
});

test("a project's policy is set, kept by other changes, and lifted in its form", async () => {
  await daemon.request("POST", "/v1/projects", { name: "shop" });
  const edit = async (texts: Record<string, string>, isClosed?: boolean) => {
    await page.goto(`${daemon.url}/ui/projects/shop/edit`);
    await fillForm(page, texts);
    if (isClosed !== undefined) await page.getByLabel("Deny everything else").setChecked(isClosed);
    await pressButton(page, "Save project");
    await page.getByRole("heading", { name: "Policy of each guest" }).waitFor();
  };
  await edit({ "Allowed destinations": "example.com", "Network rate": "5Mi" }, true);
  await edit({ Memory: "2Gi" });
  await page.getByText("denies everything, except example.com").waitFor();
  await page.getByText("network 5.0 MiB/s").waitFor();
  await edit({ "Allowed destinations": "", "Network rate": "" }, false);
  expect(await daemon.get("/v1/projects/shop")).toMatchObject({
    network: null,
    max_network_bytes_per_s: null,
  });
});

test("on a phone, the menu opens the grouped pages", async () => {
  await page.setViewportSize({ width: 390, height: 800 });
  await page.goto(`${daemon.url}/ui/jobs`);
  await pressButton(page, "Menu");
  await page
    .getByRole("group", { name: "Workloads" })
    .getByRole("link", { name: "Volumes" })
    .click();
  await page.getByText("No volumes yet").waitFor();
});

test.each(["", "templates", "jobs", "snapshots", "nodes"])(
  "on a phone, /ui/%s shows every cell of its rows without scrolling sideways",
  async (path) => {
    await page.setViewportSize({ width: 390, height: 800 });
    await page.goto(`${daemon.url}/ui/${path}`);
    await page.locator("td[data-th]").first().waitFor();
    const hidden = await page.evaluate(
      "[...document.querySelectorAll('nav a, .rows td, .rows tbody th')]" +
        ".filter((e) => e.getBoundingClientRect().right > innerWidth).map((e) => e.innerText)",
    );
    expect(hidden).toEqual([]);
  },
);

test("the overview follows new sandboxes, and the list counts those of its later pages", async () => {
  await page.locator('#live[data-state="live"]').waitFor();
  await daemon.cli(["sandbox", "run", "web", "--count", "60", "--name", "many"]);
  onTestFinished(async () => {
    for (const { sandbox_id, name } of await daemon.items("/v1/sandboxes"))
      if (String(name).startsWith("many"))
        await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  });
  await page.locator("#newest-sandboxes").getByText("Showing 6 of 61").waitFor();
  await followLink(page, "All sandboxes");
  await page.getByText("Showing 50 of 61").waitFor();
  await followLink(page, "Next page");
  await page.getByText("Showing the last 11").waitFor();
});

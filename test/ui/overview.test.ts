/** Uses a real daemon's page, with failures, snapshots and sandboxes, on a desktop and a phone. */
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { TestDaemon, type Row } from "../support/daemon.ts";
import { longTest } from "../support/long.ts";
import { confirmAction, fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { startReceiver, verify } from "../support/webhook-receiver.ts";

let daemon: TestDaemon;
let browser: Browser;
let page: Page;
let problems: string[];
let work: string;
let image: string;

const build = async (display_name: string, source_image_ref: string): Promise<string> => {
  const request = { display_name, source_image_ref, writable_layer_size: "1Gi" };
  const { job_id } = await daemon.submit(request);
  return (await daemon.ended(job_id)).template_id;
};

beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), "tc-overview-"));
  image = (await assembleDemoImage(join(work, "image"))).reference;
  daemon = await TestDaemon.make("rootfs");
  await daemon.start();
  const missing = `oci:${join(work, "none")}:1`;
  await build("web", missing);
  await build("web", image);
  await build("api", image);
  await build("broken", missing);
  const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id: "web" });
  await daemon.request("POST", `/v1/sandboxes/${String(body["sandbox_id"])}/snapshots`, {
    display_name: "before",
  });
  browser = await chromium.launch(CHROMIUM);
  page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  problems = watchPage(page);
});
afterAll(async () => {
  await browser?.close();
  await daemon?.remove();
  await rm(work, { recursive: true, force: true });
});

const text = (selector: string): Promise<string> => page.locator(selector).innerText();

test("the overview lists the failure that nobody has fixed, and folds the other away", async () => {
  await page.goto(`${daemon.url}/ui/`);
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
  await page.goto(`${daemon.url}/ui/`);
  expect(await text("#node-use tbody")).toMatch(/1 running\s+[\d.]+ .iB used · [\d.]+ .iB free/);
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
  await page.getByRole("alert").getByText("must be a size").waitFor();
  // The browser reports the status of the refused form.
  problems.length = 0;
  await fillForm(page, { Memory: "2Gi", "Private addresses": "10.0.0.0/8" });
  await pressButton(page, "Create project");
  await page.getByText("The project was created.").waitFor();
  expect(await daemon.get("/v1/projects/acme")).toMatchObject({
    max_memory_mib: 2_048,
    max_paused_s: 604_800,
    private_addresses: ["10.0.0.0/8"],
  });
  await page.locator("#graphs svg").nth(3).waitFor();
});

longTest("a project's limits are changed and lifted, and the project is deleted", async () => {
  await daemon.request("POST", "/v1/projects", {
    name: "shop",
    max_disk_bytes: 12_345,
    max_cpus: 4,
  });
  await page.goto(`${daemon.url}/ui/projects`);
  await followLink(page, "shop");
  await followLink(page, "Edit");
  await fillForm(page, { Processors: "", "Running sandboxes": "0" });
  await pressButton(page, "Save project");
  await page.getByText("The project was saved.").waitFor();
  const saved = await daemon.get("/v1/projects/shop");
  expect(saved).toMatchObject({ max_disk_bytes: 12_345, max_sandboxes: 0 });
  expect(saved["max_cpus"] ?? null).toBeNull();
  await confirmAction(page, "Delete", "Delete project");
  await page.getByText("The project was deleted.").waitFor();
  expect((await daemon.request("GET", "/v1/projects/shop")).status).toBe(404);
});

longTest(
  "a template is kept from projects, shared again, and gets a default of sleep",
  async () => {
    await page.goto(`${daemon.url}/ui/templates/api`);
    await confirmAction(page, "Stop sharing", "Stop sharing");
    await page.getByText("no longer shared").waitFor();
    expect(await daemon.get("/v1/templates/api")).toMatchObject({ shared: false });
    await confirmAction(page, "Share", "Share");
    await page.getByText("All projects may now run").waitFor();
    await followLink(page, "Change");
    await fillForm(page, { "Sleep after": "5m" });
    await pressButton(page, "Save");
    await page.getByText("after 5m without use").waitFor();
    expect(await daemon.get("/v1/templates/api")).toMatchObject({
      shared: true,
      sleep_after_s: 300,
    });
  },
);

longTest("a webhook is created, tested with its secret, changed and deleted", async () => {
  const receiver = await startReceiver();
  await page.goto(`${daemon.url}/ui/webhooks`);
  await followLink(page, "New webhook");
  await fillForm(page, { Name: "ci", URL: `${receiver.url}/secret-path`, Events: "sandbox.*" });
  await pressButton(page, "Create webhook");
  const secret = await text("#made code");
  await followLink(page, "Open the webhook");
  await confirmAction(page, "Test", "Send test event");
  await page.getByText("The test event was delivered.").waitFor();
  expect(verify(secret, receiver.requests[0]!)).toMatchObject({ type: "webhook.test" });
  expect(await page.content()).not.toMatch(/whsec_|secret-path/);
  receiver.respond = () => 503;
  await confirmAction(page, "Test", "Send test event");
  await page
    .getByRole("alert")
    .getByText(/not delivered.*503/)
    .waitFor();
  problems.length = 0;
  await page.goto(`${daemon.url}/ui/webhooks/ci/edit`);
  await fillForm(page, { Attempts: "3" });
  await pressButton(page, "Save webhook");
  await page.getByText("The webhook was saved.").waitFor();
  expect(await daemon.get("/v1/webhooks/ci")).toMatchObject({ attempts: 3, events: ["sandbox.*"] });
  await confirmAction(page, "Delete", "Delete webhook");
  await page.getByText("No webhooks yet").waitFor();
  receiver.close();
});

longTest(
  "selected templates are deleted, and those that stay are named with the reason",
  async () => {
    await page.goto(`${daemon.url}/ui/templates`);
    await page.getByLabel("Select api").check();
    // The selection survives a live update that adds a row above.
    await build("later", image);
    await page.getByLabel("Select later").check();
    await page.getByText("2 selected").waitFor();
    await daemon.request("PUT", "/v1/templates/api/protection", { protected: true });
    await pressButton(page, "Delete selected");
    await pressButton(page, "Delete 2 templates");
    await page.getByText("Done for 1. It failed for 1 template").waitFor();
    problems.length = 0;
    expect(await text("#confirm form li")).toMatch(/^api \(tpl-[^]*protected/);
    await expect
      .poll(async () => (await daemon.request("GET", "/v1/templates/later")).status)
      .toBe(404);
  },
);

longTest("the history survives a restart of the daemon", async () => {
  const [first] = (await daemon.get("/v1/history"))["points"] as Row[];
  const file = join(
    daemon.dataDir,
    "history",
    `hour-${Math.floor(Number(first?.["at"]) / 3_600)}.log`,
  );
  const stored = await readFile(file, "utf8");
  await page.goto("about:blank");
  await daemon.kill();
  await daemon.start();
  expect(((await daemon.get("/v1/history"))["points"] as Row[])[0]?.["at"]).toBe(first?.["at"]);
  expect((await readFile(file, "utf8")).startsWith(stored)).toBe(true);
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

test("the browser has reported no problems", () => {
  expect(problems).toEqual([]);
});

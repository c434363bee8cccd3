/** An operator makes the first tokens, and watches nodes die, on the pages of real daemons. */
import { type Browser, type Page, chromium } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { AuditPage } from "../../src/domain/index.ts";
import { locateSandboxes, run, send, startCluster } from "../cluster/scale-down-cluster.ts";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { TestDaemon } from "../support/daemon.ts";
import { confirmAction, followLink, pressButton } from "../support/page-forms.ts";
import { scaled } from "../support/time-scale.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await chromium.launch(CHROMIUM);
});
afterAll(() => browser?.close());

async function open(daemon: TestDaemon, path: string): Promise<Page> {
  const page = await browser.newPage();
  onTestFinished(() => page.close());
  watchPage(page);
  page.setDefaultTimeout(scaled(40_000));
  await page.goto(daemon.url + path);
  return page;
}

const awaitText = (page: Page, selector: string, hasText: string | RegExp) =>
  page.locator(selector, { hasText }).first().waitFor();

const listButtons = (page: Page) => page.locator("main a.btn").allInnerTexts();

async function readAudit(daemon: TestDaemon, ...flags: string[]) {
  const { items } = JSON.parse(
    (await daemon.cli(["audit", ...flags, "--json"])).stdout,
  ) as AuditPage;
  return items.map(({ action, result, details }) => [action, result, details?.["name"]]);
}

test("the first token is an admin's and signs its maker in, and revoking it warns", async () => {
  const daemon = await TestDaemon.make("rootfs");
  onTestFinished(() => daemon.remove());
  await daemon.start();
  await send(daemon, "POST", "/v1/projects", { name: "acme" });
  const page = await open(daemon, "/ui/tokens");
  await followLink(page, "Make a token");
  expect(await page.getByLabel("Role").inputValue()).toBe("admin");
  await page.getByLabel("Role").selectOption("read");
  await awaitText(page, "#effects", "no valid token has the role admin");
  await page.getByLabel("Role").selectOption("admin");
  await page.getByLabel("Name").fill("root");
  await pressButton(page, "Make token");
  await awaitText(page, "#made", /tct_[0-9a-f]{40}/);
  await page.locator("#live[data-state=live]").waitFor({ state: "attached" });
  expect(await page.locator("#session").innerText()).toBe("Sign out");
  expect((await daemon.request("GET", "/v1/templates")).status).toBe(401);

  await page.goto(`${daemon.url}/ui/tokens/new?project=acme`);
  await page.getByLabel("Name").fill("root");
  await pressButton(page, "Make token");
  await awaitText(page, "#problems", "root is the name of an active access token");
  await page.getByLabel("Name").fill("acme-ci");
  await awaitText(page, "#same-as", /--name acme-ci .*--project acme/);
  await pressButton(page, "Make token");
  await awaitText(page, "#made", "in 30 days");
  expect(await readAudit(daemon, "--action", "tokens")).toEqual([
    ["POST /v1/tokens", "ok", "root"],
    ["POST /v1/tokens", "access_token_name_taken", "root"],
    ["POST /v1/tokens", "ok", "acme-ci"],
  ]);

  await followLink(page, "All tokens");
  const row = page.locator("tr", { has: page.locator("th", { hasText: "root" }) });
  await row.getByRole("link", { name: "Revoke" }).click();
  await awaitText(page, "#effects", /your own token[^]*the last admin token/);
  await pressButton(page, "Revoke token");
  await page.waitForURL(/sign-in/);
  expect((await readAudit(daemon, "--subject", "root")).at(-1)).toEqual([
    "DELETE /v1/tokens/{id}",
    "ok",
    "root",
  ]);

  await daemon.cli(["token", "create", "--role", "admin", "--name", "spare"]);
  expect((await daemon.cli(["token", "revoke", "acme-ci"])).stderr).toBe("");
  expect(await daemon.cli(["token", "revoke", "spare"])).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("warning: this is the last admin token"),
  });
});

test("open pages follow a drain and the death of nodes, and offer only what can work", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b", "c"]);
  const [a, b, c] = nodes;
  await makeTemplate("web");
  const { sandbox_id } = await run(b, "worker");
  await send(a, "POST", `/v1/sandboxes/${String(sandbox_id)}/pause`, {});
  expect(await readAudit(a, "--subject", "worker")).toEqual([
    ["POST /v1/sandboxes", "ok", "worker"],
    ["POST /v1/sandboxes/{id}/pause", "ok", "worker"],
  ]);

  const node = await open(a, "/ui/nodes/b");
  await confirmAction(node, "Drain", "Drain node");
  await confirmAction(node, "Move them away", "Move them away");
  await awaitText(node, "#drain", "1 moved");
  expect((await locateSandboxes(a))["worker"]).toMatch(/on [ac]$/);
  await a.cli(["cluster", "undrain", "b"]);
  await awaitText(node, "h1", "Healthy");

  const list = await open(a, "/ui/nodes");
  const cluster = await open(a, "/ui/cluster");
  const overview = await open(a, "/ui/");
  const doctor = await open(a, "/ui/doctor");
  await b.kill();
  // The first request comes before the death is known, and the second afterwards.
  const drain = async () => {
    expect((await a.request("POST", "/v1/nodes/b/drain", { move: true })).status).toBe(503);
    expect(await a.get("/v1/nodes/b")).toMatchObject({ drained: false });
  };
  await drain();
  await awaitText(node, ".lead", "It does not respond");
  await drain();
  await awaitText(list, ".lead", "2 of 3 nodes healthy");
  const advice = "templatecenter cluster remove b";
  expect((await a.cli(["cluster", "status"])).stdout).toContain(advice);
  for (const page of [node, cluster, overview, doctor]) await awaitText(page, "main", advice);
  await followLink(node, "Drain");
  await awaitText(node, "#effects", "Nothing is moved");
  expect(await node.getByRole("dialog").getByRole("checkbox").count()).toBe(0);

  await c.kill();
  await awaitText(cluster, ".lead", "1 of 3 nodes alive, changes are refused");
  await awaitText(cluster, "#attention", "cluster leave --force");
  expect(await listButtons(cluster)).toEqual([]);
});

test("a node that is configured to run no sandboxes does not report that as a problem", async () => {
  const daemon = await TestDaemon.make("rootfs");
  onTestFinished(() => daemon.remove());
  await daemon.start();
  const page = await open(daemon, "/ui/");
  await page.getByText("Nothing needs your attention.").first().waitFor();
  expect(await page.locator("main").innerText()).not.toContain("Needs you");
});

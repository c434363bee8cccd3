/** Changes projects, templates and webhooks on a real daemon's page, and restarts the daemon. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { afterEach, beforeAll, expect, test } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { confirmAction, fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { startReceiver, verify } from "../support/webhook-receiver.ts";
import { useOperatorSite } from "./operator-site.ts";

const { site, build, text } = useOperatorSite();
let daemon: TestDaemon;
let page: Page;

beforeAll(async () => {
  ({ daemon, page } = site);
  await daemon.request("POST", "/v1/projects", { name: "acme" });
});
afterEach(() => expect(site.problems.splice(0)).toEqual([]));

test("a project's limits are changed and lifted, and the project is deleted", async () => {
  await daemon.request("POST", "/v1/projects", {
    name: "shop",
    max_disk_bytes: 12_345,
    max_cpus: 4,
  });
  await page.goto(`${daemon.url}/ui/projects`);
  await followLink(page, "shop");
  await followLink(page, "Edit");
  await fillForm(page, { Processors: "", "Running sandboxes": "0" });
  await page.getByText("project update shop --max-cpus none --max-sandboxes 0").waitFor();
  await pressButton(page, "Save project");
  await page.getByText("The project was saved.").waitFor();
  const saved = await daemon.get("/v1/projects/shop");
  expect(saved).toMatchObject({ max_disk_bytes: 12_345, max_sandboxes: 0 });
  expect(saved["max_cpus"] ?? null).toBeNull();
  await confirmAction(page, "Suspend", "Suspend project");
  await confirmAction(page, "Resume", "Resume project");
  await page.getByText("The project was resumed.").waitFor();
  await confirmAction(page, "Delete", "Delete project");
  await page.getByText("The project was deleted.").waitFor();
  expect((await daemon.request("GET", "/v1/projects/shop")).status).toBe(404);
});

test("an edit that lifts a project's settings has a command that does the same", async () => {
  const settings = {
    max_memory_mib: 0,
    max_paused_s: 60,
    max_disk_iops: 500,
    network: { allow_out: ["example.com"] },
    private_addresses: ["10.0.0.0/8"],
  };
  for (const name of ["by-form", "by-command"])
    await daemon.request("POST", "/v1/projects", { name, ...settings });
  await page.goto(`${daemon.url}/ui/projects/by-form/edit`);
  await page.getByLabel("Deny everything else").uncheck();
  await fillForm(page, {
    "Time paused": "",
    "Disk requests": "",
    "Allowed destinations": "",
    "Denied destinations": "",
    "Private addresses": "",
  });
  await page.getByText("--allow-address none").waitFor();
  const command = (await text("#same-as code")).replace("by-form", "by-command");
  await daemon.cli(command.split(" ").slice(1));
  await pressButton(page, "Save project");
  await page.getByText("The project was saved.").waitFor();
  for (const name of ["by-form", "by-command"]) {
    expect(await daemon.get(`/v1/projects/${name}`)).toMatchObject({
      max_memory_mib: 0,
      max_paused_s: null,
      max_disk_iops: null,
      network: null,
      private_addresses: [],
    });
  }
});

test("usage names its period, and refuses only a project that has never existed", async () => {
  await daemon.request("POST", "/v1/projects", { name: "closed" });
  await daemon.request("DELETE", "/v1/projects/closed");
  await page.goto(`${daemon.url}/ui/usage?project=closed&from=2020-01-01&to=2020-01-31`);
  expect(await text("main .lead")).toBe("Nothing was consumed from 2020-01-01 to 2020-01-31.");
  const response = await page.goto(`${daemon.url}/ui/usage?project=shpo`);
  site.problems.length = 0;
  expect(response?.status()).toBe(404);
  expect(await text("main .lead")).toBe('Project "shpo" not found.');
  expect(await page.getByLabel("Project").inputValue()).toBe("shpo");
});

test("a webhook is created, tested with its secret, changed and deleted", async () => {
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
  site.problems.length = 0;
  await page.goto(`${daemon.url}/ui/webhooks/ci/edit`);
  await fillForm(page, { Attempts: "3" });
  await pressButton(page, "Save webhook");
  await page.getByText("The webhook was saved.").waitFor();
  expect(await daemon.get("/v1/webhooks/ci")).toMatchObject({ attempts: 3, events: ["sandbox.*"] });
  await followLink(page, "Edit");
  await fillForm(page, { Events: "" });
  await page.getByText("webhook update ci --attempts 3 --event '*'").waitFor();
  await pressButton(page, "Save webhook");
  await page.getByText("The webhook was saved.").waitFor();
  expect(await daemon.get("/v1/webhooks/ci")).toMatchObject({ events: ["*"] });
  await confirmAction(page, "Delete", "Delete webhook");
  await page.getByText("No webhooks yet").waitFor();
  receiver.close();
});

test("selected templates are deleted, and those that stay are named with the reason", async () => {
  await page.goto(`${daemon.url}/ui/templates`);
  await page.getByLabel("Select api").check();
  // The selection survives a live update that adds a row above.
  await build("later", site.image);
  await page.getByLabel("Select later").check();
  await page.getByText("2 selected").waitFor();
  await daemon.request("PUT", "/v1/templates/api/protection", { protected: true });
  await pressButton(page, "Delete selected");
  await pressButton(page, "Delete 2 selected rows");
  await page.getByText("Done for 1. It failed for 1").waitFor();
  site.problems.length = 0;
  expect(await text("#confirm li:has(.err)")).toMatch(/^api[^]*protected/);
  await expect
    .poll(async () => (await daemon.request("GET", "/v1/templates/later")).status)
    .toBe(404);
});

test("the history survives a restart of the daemon", async () => {
  const first = await waitFor(
    "a point",
    async () => ((await daemon.get("/v1/history"))["points"] as Row[])[0],
  );
  const file = join(
    daemon.dataDir,
    "history",
    `hour-${Math.floor(Number(first["at"]) / 3_600)}.log`,
  );
  const stored = await readFile(file, "utf8");
  await page.goto("about:blank");
  await daemon.kill();
  await daemon.start();
  expect(((await daemon.get("/v1/history"))["points"] as Row[])[0]?.["at"]).toBe(first["at"]);
  expect((await readFile(file, "utf8")).startsWith(stored)).toBe(true);
});

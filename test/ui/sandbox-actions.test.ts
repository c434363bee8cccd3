/** What the forms do to real sandboxes, on the pages of two nodes. */
import type { Page } from "playwright-core";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { splitCommand } from "../../src/ui/models/command-words.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { confirmAction, fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { WIDE, useSandboxSite } from "./sandbox-site.ts";

const { site, run, openPage } = useSandboxSite();
let a: TestDaemon;
let b: TestDaemon;

beforeAll(() => {
  ({ a, b } = site);
});

test("the list has the sandboxes of all nodes, with addresses that work, and filters them", async () => {
  const page = await site.browser.newPage({ viewport: WIDE });
  await page.goto(`${b.url}/ui/sandboxes`);
  const row = page.getByRole("row", { name: "one" });
  const address = await row.getByRole("link", { name: "8080" }).getAttribute("href");
  await page.goto(address ?? "");
  await page.getByText("hello from a sandbox").waitFor();
  await page.goto(`${b.url}/ui/sandboxes`);
  await page.getByRole("searchbox", { name: /^Label/ }).fill("app=none");
  await page.keyboard.press("Enter");
  await page.getByText("Nothing matches").waitFor();
  await page.getByRole("link", { name: "Clear the filter" }).click();
  await run("two");
  // The other node is asked again and again.
  await page.getByRole("row", { name: "two" }).waitFor();
  await a.request("DELETE", "/v1/sandboxes/two");
  await page.getByRole("row", { name: "two" }).waitFor({ state: "detached" });
  await page.getByLabel("Deleted ones too").check();
  await page
    .getByRole("row", { name: "two" })
    .getByText(/^it was killed/)
    .waitFor();
  await page.close();
});

const shell = async (node: TestDaemon, name: string, script: string): Promise<string> =>
  (await node.cli(["sandbox", "exec", name, "--", "sh", "-c", script])).stdout;

/** Runs the form's command, once it has that text. */
async function runSameAs(page: Page, text: string): Promise<void> {
  const line = await page.locator("#same-as code", { hasText: text }).textContent();
  expect(await a.cli(splitCommand(line ?? "").slice(1))).toMatchObject({ code: 0 });
}

test("a volume of another node is created, and a new sandbox gets it with all typed options", async () => {
  const page = await openPage();
  await page.goto(`${b.url}/ui/new-volume`);
  await fillForm(page, { Name: "work-data", Size: "64Mi" });
  await page.getByLabel("Node").selectOption("a");
  await pressButton(page, "Create volume");
  await page.getByRole("row", { name: "work-data" }).getByText("of 64 MiB").waitFor();

  await page.goto(`${b.url}/ui/run`);
  await fillForm(page, {
    "Image or template": "web",
    Name: "with-options",
    Timeout: "1h",
    Environment: "GREETING=a=b",
    Labels: "team=page",
    Volumes: "./folder:/data",
  });
  await page.getByLabel("No internet").check();
  await page.locator('input[name="durable"]').check();
  await pressButton(page, "Run sandbox");
  await page.getByRole("alert").waitFor();
  await fillForm(page, { Volumes: "work-data:/data" });
  await pressButton(page, "Run sandbox");
  await page.getByText("The sandbox was started.").waitFor();
  await page.getByText("yes; no copy yet").waitFor();
  expect(await a.get("/v1/sandboxes/with-options")).toMatchObject({
    durable: true,
    node_id: "a",
    timeout_s: 3_600,
    labels: { team: "page" },
    network: { allow_internet_access: false },
    volumes: [{ name: "work-data", path: "/data" }],
  });
  expect(await shell(a, "with-options", "echo $GREETING")).toBe("a=b\n");
  await a.request("DELETE", "/v1/sandboxes/with-options");
  await page.close();
});

test("selected sandboxes are paused, resumed and deleted from another node", async () => {
  const labels = { group: "several" };
  for (const name of ["first", "second"]) {
    await a.request("POST", "/v1/sandboxes", { template_id: site.template, name, labels });
  }
  const page = await openPage();
  for (const [verb, status] of [
    ["Pause", "PAUSED"],
    ["Resume", "RUNNING"],
    ["Delete", "DELETED"],
  ]) {
    await page.goto(`${b.url}/ui/sandboxes?label=group`);
    await page.getByLabel("Select all").check();
    await pressButton(page, `${verb} selected`);
    await pressButton(page, `${verb} 2 selected rows`);
    await page.getByText("Done for all that were selected.").waitFor();
    const found = await a.items("/v1/sandboxes?all=true&label=group");
    expect(found.map((one) => one["status"])).toEqual([status, status]);
  }
  expect(await a.get("/v1/sandboxes/one")).toMatchObject({ status: "RUNNING" });
  await page.close();
});

test("a secret is created without being shown, and its sandbox's requests are listed", async () => {
  const page = await openPage();
  await page.goto(`${b.url}/ui/new-secret`);
  await fillForm(page, {
    Name: "KEY",
    Value: "never-shown",
    "Allowed hosts": "https://api.example.test",
  });
  await pressButton(page, "Create secret");
  await page.getByText("must be a host").first().waitFor();
  expect(await page.content()).not.toContain("never-shown");
  await fillForm(page, { Value: "never-shown", "Allowed hosts": "api.example.test" });
  await pressButton(page, "Create secret");
  await page.getByRole("row", { name: "KEY" }).getByText("api.example.test").waitFor();
  await page.goto(`${b.url}/ui/run`);
  await fillForm(page, { "Image or template": "web", Name: "keyed", Secrets: "KEY=TOKEN" });
  await pressButton(page, "Run sandbox");
  await page.getByText("KEY in $TOKEN").waitFor();
  await page.getByRole("link", { name: "Show the latest requests" }).click();
  await page.getByText("No requests yet").waitFor();
  await page.goto(`${b.url}/ui/secrets/KEY/rules`);
  await fillForm(page, { "HTTP rules": "deny POST" });
  await pressButton(page, "Set rules");
  await page.getByText("write 'deny POST *'").first().waitFor();
  await fillForm(page, { "HTTP rules": "deny POST *" });
  await pressButton(page, "Set rules");
  await page.getByRole("cell", { name: "$TOKEN" }).waitFor();
  await page.getByText("deny POST *").waitFor();
  await b.request("DELETE", "/v1/sandboxes/keyed");
  await page.close();
});

test("the start form and its command line both run a command in a network, with HTTP rules", async () => {
  await a.request("POST", "/v1/networks", { name: "lab" });
  const page = await openPage();
  await page.goto(`${a.url}/ui/run`);
  await fillForm(page, {
    "Image or template": "web",
    Command: `sh -c 'echo "a b" > /began; sleep 1000'`,
    Name: "by-line",
    "Private network": "lab",
    "HTTP rules": "deny POST api.example.test",
  });
  await runSameAs(page, "deny POST");
  await fillForm(page, { Name: "by-form" });
  await pressButton(page, "Run sandbox");
  await page.getByText("deny POST api.example.test").waitFor();
  await followLink(page, "lab");
  for (const name of ["by-line", "by-form"]) {
    await page.getByRole("row", { name }).waitFor();
    await expect.poll(() => shell(a, name, "cat /began")).toBe("a b\n");
    expect(await a.get(`/v1/sandboxes/${name}`)).toMatchObject({
      egress: { rules: [{ action: "deny", methods: ["POST"] }] },
    });
  }
  await a.cli(["network", "delete", "--with-sandboxes", "lab"]);
  await page.close();
});

test("a mistyped command leaves no sandbox, and the corrected form starts it", async () => {
  const page = await openPage();
  await page.goto(`${b.url}/ui/run?template=web`);
  await fillForm(page, { Command: "pyhton app.py", Name: "typo", Volumes: "new:/data:share" });
  await pressButton(page, "Run sandbox");
  await page.getByRole("alert").getByText("pyhton").first().waitFor();
  expect((await b.request("GET", "/v1/sandboxes/typo")).status).toBe(404);
  await fillForm(page, { Command: "sleep 1000" });
  await pressButton(page, "Run sandbox");
  await page.locator("#sandbox-facts").getByText("sleep 1000").waitFor();
  const sandbox = await b.get("/v1/sandboxes/typo");
  expect(sandbox).toMatchObject({ status: "RUNNING", mounts: [{ name: "new", path: "/data" }] });
  const creation = {
    action: "POST /v1/sandboxes",
    subject: sandbox["sandbox_id"],
    result: "ok",
  };
  await expect.poll(() => b.items("/v1/audit")).toContainEqual(expect.objectContaining(creation));
  await b.request("DELETE", "/v1/sandboxes/typo");
  await page.close();
});

test("the form and its command start an image alike, and the list finds it by that image", async () => {
  // The form waits only 45 s for a conversion, which here includes the boot of a base snapshot.
  expect(await a.cli(["pull", "builtin:busybox"])).toMatchObject({ code: 0 });
  const page = await openPage();
  await page.goto(`${a.url}/ui/run?template=builtin:busybox`);
  await fillForm(page, { Name: "image-form", Volumes: "of-form:/data" });
  await pressButton(page, "Run sandbox");
  await page.getByText("The sandbox was started.").waitFor();
  await page.goto(`${a.url}/ui/run?template=builtin:busybox`);
  await fillForm(page, { Name: "image-line", Volumes: "of-line:/data" });
  await runSameAs(page, "of-line");
  const [form, line] = await Promise.all(
    ["form", "line"].map(async (by) => {
      const { status, template_id, volumes } = await a.get(`/v1/sandboxes/image-${by}`);
      expect(volumes).toMatchObject([{ name: `of-${by}` }]);
      const { main } = await a.get(`/v1/sandboxes/image-${by}/config`);
      return { status, template_id, main };
    }),
  );
  expect(form).toEqual({ ...line, status: "RUNNING" });
  for (const sort of ["", "&sort=sandbox"]) {
    await page.goto(`${a.url}/ui/sandboxes?template=builtin:busybox${sort}`);
    expect((await page.locator("tbody a.row").allInnerTexts()).sort()).toEqual([
      "image-form",
      "image-line",
    ]);
  }
  await a.cli(["sandbox", "delete", "image-form", "image-line"]);
  await page.close();
});

test("a second snapshot of a name gets a warning, and another node rolls the sandbox back", async () => {
  const take = () => a.cli(["snapshot", "create", "one", "--name", "twice"]);
  expect(await take()).toMatchObject({ code: 0, stderr: "" });
  expect((await take()).stderr).toContain('warning: another snapshot has the name "twice"');
  const page = await openPage();
  await page.goto(`${b.url}/ui/snapshots`);
  await page.getByRole("link", { name: "twice" }).first().click();
  await confirmAction(page, "Roll back", "Roll back");
  await page.getByText("The sandbox was rolled back.").waitFor();
  await page.close();
});

test("the page of a sandbox whose node has died says so, and offers only its deletion", async () => {
  const page = await openPage();
  await page.goto(`${b.url}/ui/sandboxes/one`);
  await a.kill();
  onTestFinished(async () => {
    await a.start();
    await expect.poll(() => b.get("/v1/nodes/a")).toMatchObject({ healthy: true });
    await expect.poll(() => b.get("/v1/cluster")).toMatchObject({ quorum: { available: true } });
  });
  await page.getByText("Its node a does not respond. The sandbox was running").waitFor();
  expect(await page.locator("#sandbox-head .acts a").allInnerTexts()).toEqual(["Delete"]);
  await page.reload();
  await expect
    .poll(() => page.locator("sandbox-log [role=status]").textContent())
    .toBe("The sandbox's node does not respond. Trying again.");
  await page.close();
});

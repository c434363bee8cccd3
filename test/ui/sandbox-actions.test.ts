/** Actions, volumes, secrets and moves of real sandboxes, on the pages of two nodes. */
import type { Page } from "playwright-core";
import { afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { splitCommand } from "../../src/ui/models/command-words.ts";
import { watchPage } from "../support/chromium.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { confirmAction, fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { WIDE, useSandboxSite } from "./sandbox-site.ts";

const { site, run, openPage } = useSandboxSite();
let a: TestDaemon;
let b: TestDaemon;

beforeAll(() => {
  ({ a, b } = site);
});

describe.each(["its own node", "another node"])("a sandbox's page on %s", (which) => {
  const node = () => (which === "another node" ? b : a);
  let page: Page;
  let problems: string[];
  afterEach(() => page.context().close());
  beforeEach(async () => {
    page = await (await site.browser.newContext({ viewport: WIDE })).newPage();
    problems = watchPage(page);
    await page.goto(`${node().url}/ui/sandboxes/one`);
  });

  test("pauses, resumes and copies the sandbox, and gives it a timeout", async () => {
    const press = (link: string, button: string) => confirmAction(page, link, button);
    await press("Pause", "Pause");
    await page.getByText("The sandbox was paused.").waitFor();
    await press("Resume", "Resume");
    await page.getByText("The sandbox was resumed.").waitFor();
    await followLink(page, "Timeout");
    await page.getByLabel("Timeout", { exact: true }).selectOption("Delete it in 15 minutes");
    await pressButton(page, "Set timeout");
    await page.getByText(/^in 1[45] min/).waitFor();
    await press("Fork", "Start copies");
    await page.getByText("The copy was started.").waitFor();
    const copy = new URL(page.url()).pathname;
    await press("Delete", "Delete sandbox");
    await page.getByText("The sandbox was deleted.").waitFor();
    await page.goto(node().url + copy);
    await page.getByText(/^Deleted. It was killed/).waitFor();
    expect(problems).toEqual([]);
  });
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

test("a volume of another node is created, given to a new sandbox, moved and deleted", async () => {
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

  await page.goto(`${b.url}/ui/volumes`);
  await page.getByRole("link", { name: "work-data" }).click();
  await page.getByRole("link", { name: "Take snapshot" }).click();
  await pressButton(page, "Take snapshot");
  await page.getByRole("link", { name: "Resize" }).click();
  await fillForm(page, { Size: "128Mi" });
  await pressButton(page, "Resize");
  await page.getByText("of 128 MiB").waitFor();
  await page.getByRole("link", { name: "Copies" }).click();
  await pressButton(page, "Save");
  await page.getByText("on 2 nodes; copy on b, from").waitFor();
  await page.getByRole("link", { name: "New volume" }).click();
  await fillForm(page, { Name: "work-copy" });
  await pressButton(page, "Create volume");
  await page.getByText("of 64 MiB").waitFor();
  await a.request("DELETE", "/v1/volumes/work-copy");

  await page.goto(`${b.url}/ui/volumes/work-data/delete`);
  await page.getByText("has the volume work-data: delete that first").waitFor();
  await a.request("DELETE", "/v1/sandboxes/with-options");
  await page.goto(`${b.url}/ui/volumes/work-data`);
  await confirmAction(page, "Roll back", "Roll back");
  await page.getByText("The volume was rolled back.").waitFor();
  await page.goto(`${b.url}/ui/volume-snapshots/work-data:snapshot-1/delete`);
  await pressButton(page, "Delete snapshot");
  await page.getByText("No snapshots yet").waitFor();
  await page.goto(`${b.url}/ui/volumes`);
  await confirmAction(page, "Move", "Move");
  await page.getByText("The volume was moved.").waitFor();
  expect(await b.get("/v1/volumes/work-data")).toMatchObject({ node_id: "b" });
  await page.goto(`${a.url}/ui/volumes`);
  await confirmAction(page, "Delete", "Delete volume");
  await page.getByText("No volumes yet").waitFor();
  await page.close();
});

test("Stop keeps the files of a sandbox, and Start boots it with them", async () => {
  await run("kept");
  await shell(a, "kept", "echo saved > /note");
  const page = await openPage();
  await page.goto(`${a.url}/ui/sandboxes/kept`);
  await confirmAction(page, "Stop", "Stop sandbox");
  await page.getByText("It was stopped.", { exact: true }).waitFor();
  await followLink(page, "Start");
  await page.getByLabel("Leave out its own command").check();
  await pressButton(page, "Start");
  await page.getByText("The sandbox was started.").waitFor();
  expect(await shell(a, "kept", "cat /note")).toBe("saved\n");
  await a.request("DELETE", "/v1/sandboxes/kept");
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

test("a sandbox is moved, and comes back when its new node is emptied", async () => {
  await run("travels");
  await shell(a, "travels", "echo packed > /note");
  const page = await openPage();
  await page.goto(`${a.url}/ui/sandboxes/travels`);
  await followLink(page, "Move");
  await page.getByLabel("To node").selectOption("b");
  await pressButton(page, "Move");
  await page.getByText("The sandbox was moved to b.").waitFor();
  await page.getByText("Runs on b.").waitFor();

  await page.goto(`${a.url}/ui/nodes/b`);
  await followLink(page, "Drain");
  await page.getByLabel("Move its sandboxes and volumes away").check();
  await pressButton(page, "Drain node");
  await page.getByText(/The moves have ended: 1 moved.*no sandboxes and no volumes/s).waitFor();
  expect(await a.get("/v1/sandboxes/travels")).toMatchObject({ node_id: "a", moved_from: "b" });
  expect(await shell(a, "travels", "cat /note")).toBe("packed\n");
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
  await fillForm(page, { "Image or template": "web", Secrets: "KEY=TOKEN" });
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
  await page.getByText("Its node a does not respond. The sandbox was running").waitFor();
  expect(await page.locator("#sandbox-head .acts a").allInnerTexts()).toEqual(["Delete"]);
  await page.close();
});

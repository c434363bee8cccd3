/** Files, logs, volumes, secrets and moves of real sandboxes, on the pages of two nodes. */
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { splitCommand } from "../../src/ui/models/command-words.ts";
import { violations } from "../support/axe.ts";
import { watchPage } from "../support/chromium.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { confirmAction, fillForm, followLink, pressButton } from "../support/page-forms.ts";
import {
  WIDE,
  expectWorkingTerminal,
  openTerminal,
  screen,
  sleepIn,
  useSandboxSite,
} from "./sandbox-site.ts";

const { site, run, openPage } = useSandboxSite();
let a: TestDaemon;
let b: TestDaemon;
let dir: string;

beforeAll(async () => {
  ({ a, b } = site);
  dir = await mkdtemp(join(tmpdir(), "tc-sandbox-page-"));
  return () => rm(dir, { recursive: true, force: true });
});

const PHONE = { width: 390, height: 844 };
const overflow = (page: Page): Promise<number> =>
  page.evaluate("document.documentElement.scrollWidth - innerWidth");

describe("a sandbox's page on its own node", () => {
  test("has a terminal with colours, sizes and Ctrl-C, which says when its shell ends", async () => {
    await expectWorkingTerminal(site.browser, a);
  });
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

  test("takes several files, shows them, gives them back unchanged, and removes them", async () => {
    const large = randomBytes(9_000_000);
    await writeFile(join(dir, "large ä.bin"), large);
    await writeFile(join(dir, 'a "note".txt'), "a <b>note</b>\n");
    const odd = ["100%22.txt", "a\\\\b", "report", "report "];
    for (const name of odd) await writeFile(join(dir, name), name);
    await followLink(page, "Files");
    await page.getByLabel("Folder", { exact: true }).fill("/tmp");
    await page.getByRole("button", { name: "Go" }).click();
    const files = ["large ä.bin", 'a "note".txt', ...odd].map((name) => join(dir, name));
    await page.getByLabel("Upload files to this folder").setInputFiles(files);
    await page.getByRole("button", { name: "Upload", exact: true }).click();
    await page.getByText("The upload is complete.").waitFor();
    const row = page.getByRole("row", { name: "large ä.bin" });
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      row.getByRole("link", { name: "Download" }).click(),
    ]);
    expect(download.suggestedFilename()).toBe("large ä.bin");
    await download.saveAs(join(dir, "back"));
    expect((await readFile(join(dir, "back"))).equals(large)).toBe(true);
    await row.getByRole("link", { name: "Remove" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
    await page.getByText("It was removed.").waitFor();
    expect(await row.count()).toBe(0);
    for (const name of odd) {
      const query = new URLSearchParams({ path: `/tmp/${name}` }).toString();
      const back = await page.request.get(`${node().url}/ui/sandboxes/one/files/download?${query}`);
      expect(await back.text()).toBe(name);
    }
    await page.getByRole("link", { name: 'a "note".txt', exact: true }).click();
    await page.getByText("a <b>note</b>").waitFor();
    expect(problems).toEqual([]);
  });

  test("fits a phone, whose terminal has the keys that its keyboard lacks", async () => {
    await page.setViewportSize(PHONE);
    await page.reload();
    await openTerminal(page);
    await sleepIn(page);
    await page.getByRole("button", { name: "Ctrl C" }).click();
    await page.keyboard.type("echo typed\n");
    await screen(page)
      .getByText(/^typed$/)
      .waitFor();
    await page.getByRole("button", { name: "↑" }).click();
    await page.getByRole("button", { name: "Ctrl", exact: true }).click();
    await page.keyboard.type("c");
    await screen(page).getByText("echo typed^C").waitFor();
    expect(await overflow(page)).toBeLessThanOrEqual(0);
    expect(await violations(page)).toEqual([]);
    await page.goto(`${node().url}/ui/sandboxes`);
    const remove = page.getByRole("row", { name: "one" }).getByRole("link", { name: "Delete" });
    const box = await remove.boundingBox();
    expect(box?.height).toBeGreaterThanOrEqual(44);
    expect((box?.x ?? 0) + (box?.width ?? 999)).toBeLessThanOrEqual(PHONE.width);
    expect(await overflow(page)).toBeLessThanOrEqual(0);
  });

  test("follows the log until its reader scrolls up", async () => {
    const name = `log-${which.slice(0, 3)}`;
    await run(name);
    await page.goto(`${node().url}/ui/sandboxes/${name}`);
    const write = async (from: number, to: number) => {
      const script = `busybox seq ${from} ${to} | busybox sed 's/^/line /' > /proc/1/fd/1`;
      const response = await a.fetch(a.url, `/v1/sandboxes/${name}/processes`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ command: ["sh", "-c", script] }),
      });
      expect(await response.text()).toContain('"exited":{"code":0');
    };
    await followLink(page, "Log");
    const log = page.getByRole("log");
    await write(1, 100);
    await log.getByText("line 100").waitFor();
    expect(await page.getByLabel("Follow").isChecked()).toBe(true);
    // New lines may scroll down again before the page has noticed, so a reader goes on.
    const scrollUp = () => page.evaluate("document.querySelector('#console').scrollTop = 0");
    const follows = async () => (await scrollUp(), page.getByLabel("Follow").isChecked());
    await expect.poll(follows).toBe(false);
    await write(101, 200);
    await log.getByText("line 200").waitFor();
    expect(await page.evaluate("document.querySelector('#console').scrollTop")).toBe(0);
    await a.request("DELETE", `/v1/sandboxes/${name}`);
    await page.getByText("The log has ended.").waitFor();
    await page.getByText("It was killed").waitFor();
  });

  test("pauses, resumes and copies the sandbox, and gives it a timeout", async () => {
    const press = (link: string, button: string) => confirmAction(page, link, button);
    await press("Pause", "Pause");
    await page.getByText("The sandbox is paused.").waitFor();
    await press("Resume", "Resume");
    await page.getByText("The sandbox runs again.").waitFor();
    await followLink(page, "Timeout");
    await page.getByLabel("Timeout", { exact: true }).selectOption("Delete it in 15 minutes");
    await pressButton(page, "Set timeout");
    await page.getByText(/^in 1[45] min/).waitFor();
    await press("Fork", "Start copies");
    await page.getByText("The sandbox was started.").waitFor();
    const copy = new URL(page.url()).pathname;
    await press("Delete", "Delete sandbox");
    await page.getByText("The sandbox was deleted.").waitFor();
    await page.goto(node().url + copy);
    await page.getByText(/^It was killed/).waitFor();
    expect(problems).toEqual([]);
  });
});

/** Leads to the node, and can cut all connections. */
async function openCable(node: TestDaemon) {
  const sockets = new Set<Socket>();
  const server = createServer((client) => {
    const other = connect(Number(new URL(node.url).port), "127.0.0.1");
    for (const [one, next] of [
      [client, other],
      [other, client],
    ] as const) {
      sockets.add(one);
      one.on("error", () => undefined);
      one.once("close", () => next.destroy());
      one.pipe(next);
    }
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const cut = () => sockets.forEach((socket) => socket.destroy());
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    cut,
    close() {
      server.close();
      cut();
    },
  };
}

test("a shell whose connection was cut is found again, and a closed page ends its shell", async () => {
  const cable = await openCable(a);
  const page = await site.browser.newPage();
  const shells = async () => (await a.items("/v1/sandboxes/one/processes")).length;
  await expect.poll(shells).toBe(0);
  await page.goto(`${cable.url}/ui/sandboxes/one`);
  await openTerminal(page);
  await page.keyboard.type("own=kept; echo set\n");
  await screen(page).getByText(/^set$/).waitFor();
  for (const time of [1, 2, 3]) {
    cable.cut();
    await page.getByText("Trying again.").first().waitFor();
    await page.getByText("Connected again.").waitFor();
    await page.keyboard.type(`echo $own ${time}\n`);
    await screen(page)
      .getByText(new RegExp(`^kept ${time}$`))
      .waitFor();
  }
  expect(await shells()).toBe(1);
  await page.close();
  await expect.poll(shells).toBe(0);
  cable.close();
});

test("a terminal's loop outlasts a visit to the files, and its shell a pause", async () => {
  const page = await site.browser.newPage();
  await page.goto(`${a.url}/ui/sandboxes/one`);
  await openTerminal(page);
  await page.keyboard.type("own=kept; while sleep 0.2; do echo tick; done\n");
  const tick = () =>
    screen(page)
      .getByText(/^tick$/)
      .first()
      .waitFor();
  await tick();
  await followLink(page, "Files");
  await followLink(page, "Terminal");
  await tick();
  // The page's own buttons for the pause and the resume load the page again, too.
  await followLink(page, "Files");
  await a.request("POST", "/v1/sandboxes/one/pause", {});
  await page.goto(`${a.url}/ui/sandboxes/one`);
  await page.getByText("Connect again").waitFor({ state: "attached" });
  await a.request("POST", "/v1/sandboxes/one/resume", {});
  await page.reload();
  await followLink(page, "Terminal");
  await page.getByText("Connected again.").waitFor();
  await page.locator("#terminal").click();
  await page.keyboard.press("Control+c");
  await screen(page).getByText("#").last().waitFor();
  await page.keyboard.type("echo $own\n");
  await screen(page)
    .getByText(/^kept$/)
    .waitFor();
  await page.close();
  await expect.poll(() => a.items("/v1/sandboxes/one/processes")).toEqual([]);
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
    Volumes: "none:/data",
  });
  await page.getByLabel("No internet").check();
  await page.locator('input[name="durable"]').check();
  await pressButton(page, "Run sandbox");
  await page
    .getByRole("alert")
    .getByText(/volume.*not found/)
    .waitFor();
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
  await page.getByText("In use by 1 sandbox").waitFor();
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
  await page.getByText("Its disk is kept.").first().waitFor();
  await followLink(page, "Start");
  await page.getByLabel("Leave out its own command").check();
  await pressButton(page, "Start");
  await page.getByText("The sandbox was booted from its disk").waitFor();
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
    await pressButton(page, `${verb} 2 sandboxes`);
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
  await page.getByText("The sandbox was moved.").waitFor();
  await page.getByText("Runs on b.").waitFor();

  await page.goto(`${a.url}/ui/nodes/b`);
  await followLink(page, "Drain");
  await page.getByLabel("Move its sandboxes and volumes away").check();
  await pressButton(page, "Drain node");
  await page.getByText(/The moves have ended: 1 moved.*no sandboxes and no volumes/).waitFor();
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
  const line = splitCommand((await page.locator("[data-command] code").textContent()) ?? "");
  expect(await a.cli(line.slice(1))).toMatchObject({ code: 0 });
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

/** The files, terminals and logs of real sandboxes, on the pages of two nodes. */
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { Page } from "playwright-core";
import { afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { shellWord } from "../../src/domain/index.ts";
import { violations } from "../support/axe.ts";
import { watchPage } from "../support/chromium.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { followLink, pressButton } from "../support/page-forms.ts";
import { WIDE, openTerminal, screen, sleepIn, useSandboxSite } from "./sandbox-site.ts";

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
    await page.getByText("/tmp/large ä.bin was removed.").waitFor();
    expect(await row.count()).toBe(0);
    for (const name of odd) {
      const query = new URLSearchParams({
        path: `/tmp/${name.replaceAll("\\", "\\\\")}`,
      }).toString();
      const back = await page.request.get(`${node().url}/ui/sandboxes/one/files/download?${query}`);
      expect(await back.text()).toBe(name);
    }
    await page.getByRole("link", { name: 'a "note".txt', exact: true }).click();
    await page.getByText("a <b>note</b>").waitFor();
    expect(problems).toEqual([]);
  });
});

test("a sandbox's page fits a phone, whose terminal has the keys that its keyboard lacks", async () => {
  const page = await openPage();
  onTestFinished(() => page.close());

  await page.setViewportSize(PHONE);
  await page.goto(`${a.url}/ui/sandboxes/one`);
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
  await page.goto(`${a.url}/ui/sandboxes`);
  const remove = page.getByRole("row", { name: "one" }).getByRole("link", { name: "Delete" });
  const box = await remove.boundingBox();
  expect(box?.height).toBeGreaterThanOrEqual(44);
  expect((box?.x ?? 0) + (box?.width ?? 999)).toBeLessThanOrEqual(PHONE.width);
  expect(await overflow(page)).toBeLessThanOrEqual(0);
});

test("another node's page follows the log until its reader scrolls up", async () => {
  const page = await openPage();
  onTestFinished(() => page.close());

  const name = "logging";
  await run(name);
  await page.goto(`${b.url}/ui/sandboxes/${name}`);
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

const shell = async (name: string, script: string): Promise<string> => {
  const ended = await a.cli(["sandbox", "exec", name, "--", "sh", "-c", script]);
  expect(ended).toMatchObject({ code: 0 });
  return ended.stdout;
};

async function change(name: string, action: string, body = {}) {
  const response = await a.request("POST", `/v1/sandboxes/${name}/${action}`, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body as Record<string, unknown>;
}

const shows = (page: Page, line: string) =>
  screen(page).getByText(line, { exact: true }).first().waitFor();

/** Types until the shell responds, because keys are lost while the terminal is not connected. */
async function expectOutput(page: Page, command: string, line: string): Promise<void> {
  await expect
    .poll(
      async () => {
        await page.locator("#terminal").click();
        await page.keyboard.type(`\n${command}\n`);
        const isShown = (await screen(page).getByText(line, { exact: true }).count()) > 0;
        // A failure then shows the screen and the terminal's status.
        return isShown || page.locator("#terminal-part").innerText();
      },
      { interval: 1_000 },
    )
    .toBe(true);
}

test("a terminal keeps its shell and its output over a visit to the files and a reload", async () => {
  const page = await openPage();
  await page.goto(`${b.url}/ui/sandboxes/one`);
  await openTerminal(page);
  const wait = "until [ -e /tmp/go ]; do sleep 0.2; done";
  await page.keyboard.type(`own=kept; echo before; ${wait}; echo meanwhile; : > /tmp/gone\n`);
  await shows(page, "before");
  await followLink(page, "Files");
  await page.getByRole("link", { name: "Download all" }).waitFor();
  await shell("one", ": > /tmp/go; until [ -e /tmp/gone ]; do sleep 0.2; done");
  await followLink(page, "Terminal");
  await shows(page, "before");
  await shows(page, "meanwhile");
  await page.reload();
  await page.getByText("Connected again.", { exact: true }).waitFor();
  await shows(page, "meanwhile");
  await page.keyboard.type("echo $own\n");
  await shows(page, "kept");
  await page.keyboard.type("exit\n");
  await page.getByText("The shell has ended with code 0.").waitFor();
  await page.close();
});

test("the keyboard leaves the terminal and returns to it, and the last row is whole", async () => {
  const page = await openPage();
  await page.goto(`${a.url}/ui/sandboxes/one`);
  await openTerminal(page);
  const isInside = () => page.evaluate("!!document.activeElement.closest('#terminal')");
  await page.getByText("leaves the terminal").waitFor();
  for (const key of ["Tab", "Shift+Tab"]) {
    await page.locator("#terminal").click();
    await page.keyboard.press("Escape");
    await page.keyboard.press(key);
    expect(await isInside()).toBe(true);
    await page.keyboard.press("Shift+Escape");
    await page.keyboard.press(key);
    expect(await isInside()).toBe(false);
  }
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.keyboard.press("Control+c");
  await screen(page).getByText("^C").waitFor();
  for (const height of [900, 650, 555]) {
    await page.setViewportSize({ width: WIDE.width, height });
    const spaceBelow = `document.querySelector("#terminal").getBoundingClientRect().bottom -
      document.querySelector(".xterm-rows").lastChild.getBoundingClientRect().bottom`;
    await expect.poll(() => page.evaluate(spaceBelow)).toBeGreaterThanOrEqual(8);
  }
  await page.close();
});

test("the terminal and the log follow what happens to the sandbox elsewhere", async () => {
  const request = { template_id: site.template, name: "changing", auto_resume: true };
  await a.request("POST", "/v1/sandboxes", request);
  const page = await openPage();
  const expectLog = async (line: string) => {
    await shell("changing", `echo ${line} > /proc/1/fd/1`);
    const fetchLog = async () => (await a.fetch(a.url, "/v1/sandboxes/changing/log")).text();
    await expect.poll(fetchLog).toContain(line);
    const log = (await fetchLog()).replaceAll("\r", "");
    await expect
      .poll(() =>
        page
          .locator("#console")
          .textContent()
          .then((text) => text?.trim()),
      )
      .toBe(log.trim());
    expect(await page.getByText("The log has ended.").count()).toBe(0);
  };
  await page.goto(`${a.url}/ui/sandboxes/changing`);
  await openTerminal(page);
  await expectOutput(page, "own=first; echo $own set", "first set");
  await expectLog("started");
  const { snapshot_id } = await change("changing", "snapshots");
  await expectOutput(page, "own=second; echo $own set", "second set");

  await change("changing", "pause");
  await page.getByText("The shell waits until the sandbox runs again.").waitFor();
  await page.reload();
  await page.getByText("The shell waits until the sandbox runs again.").waitFor();
  expect(await a.get("/v1/sandboxes/changing")).toMatchObject({ status: "PAUSED" });
  await change("changing", "resume");
  await expectOutput(page, "echo $own resumed", "second resumed");
  await shows(page, "first set");
  await expectLog("resumed");

  await change("changing", "rollback", { snapshot_id });
  await expectOutput(page, "echo $own back", "first back");
  await expectLog("rolled-back");

  await change("changing", "move", { node: "b" });
  await expectOutput(page, "echo $own moved", "first moved");
  await expectLog("moved");

  await change("changing", "stop", { grace_s: 0 });
  await page.getByText(/^The shell (has|was) ended/).waitFor();
  const open = page.getByRole("button", { name: /^Open a/ });
  await open.waitFor({ state: "hidden" });
  await change("changing", "start");
  await open.click();
  await expectOutput(page, "echo ${own:-new} shell", "new shell");
  await expectLog("booted");
  await a.request("DELETE", "/v1/sandboxes/changing");
  await page.locator("#terminal").waitFor({ state: "detached" });
  await page.close();
});

test("the files' heading is live, and the guest is read again only after a start", async () => {
  await run("resting");
  await shell("resting", "echo text > /tmp/note");
  const { sandbox_id: id } = await a.get("/v1/sandboxes/resting");
  const countReads = async () =>
    (await a.items("/v1/audit?limit=500")).filter(
      ({ subject, action }) => subject === id && String(action).includes("/files"),
    ).length;
  const page = await openPage();
  const remove = page.getByRole("link", { name: "Remove" });
  await page.goto(`${a.url}/ui/sandboxes/resting/files?path=/tmp`);
  await remove.waitFor();
  await expect.poll(countReads).toBe(1);
  await change("resting", "stop", { grace_s: 0 });
  await page.locator("h1").getByText("Stopped").waitFor();
  await remove.waitFor({ state: "detached" });
  expect(await countReads()).toBe(1);

  await followLink(page, "Read its files again");
  await page.getByText("its files cannot be changed").waitFor();
  expect(await remove.count()).toBe(0);
  await followLink(page, "note");
  await page.getByText("text", { exact: true }).waitFor();
  expect(await remove.count()).toBe(0);
  await change("resting", "start");
  await remove.waitFor();
  await expect.poll(countReads).toBe(4);
  await a.request("DELETE", "/v1/sandboxes/resting");
  await page.close();
});

/** Names as the page shows them. printf reads the same escapes. */
const NAMES = [
  ...["\\x20a", "%E9", "'\"<b>", "-rf", "\\\\xE9", "a", "a\\x0A", "a\\x20", "\uFFFD", "\\xE9"],
  ...["\\xEA", "\\xFF".repeat(255)],
];

test("every name is shown apart, and leads to its own file", async () => {
  const quoted = NAMES.map((name) => shellWord(name)).join(" ");
  await shell(
    "one",
    `cd /tmp; folder=$(printf 'd\\xFE\\x0A.'); mkdir "$folder"; ln -s "$folder" link; cd link; n=0
    for name in ${quoted}; do name=$(printf "%b." "$name"); echo "file $n" > "./\${name%.}"; n=$((n + 1)); done`,
  );
  const page = await openPage();
  await page.goto(`${b.url}/ui/sandboxes/one/files?path=/tmp`);
  await followLink(page, "d\\xFE\\x0A./");
  const link = (name: string) => page.getByRole("link", { name, exact: true });
  const row = (name: string) => page.getByRole("row").filter({ has: link(name) });
  const remove = async (name: string, effect: string) => {
    await row(name).getByRole("link", { name: "Remove" }).click();
    await page.getByRole("dialog").getByText(effect).waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
    await link(name).waitFor({ state: "detached" });
  };
  const cutNames = `[...document.querySelectorAll("a.row")].filter((a) => a.scrollWidth > a.clientWidth)`;
  expect(await page.evaluate(`${cutNames}.length`)).toBe(0);
  for (const [at, name] of NAMES.entries()) {
    await link(name).click();
    await page.getByText(`file ${at}`, { exact: true }).waitFor();
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      followLink(page, "Download"),
    ]);
    expect(await text(await download.createReadStream())).toBe(`file ${at}\n`);
    await followLink(page, "Its folder");
    expect(await overflow(page)).toBeLessThanOrEqual(0);
    await remove(name, "The file is removed.");
  }
  await page.getByText("This folder is empty").waitFor();
  const file = { name: "new\n%0A ", mimeType: "text/plain", buffer: Buffer.from("uploaded") };
  await page.getByLabel("Upload files to this folder").setInputFiles(file);
  await pressButton(page, "Upload");
  await link("new\\x0A%0A\\x20").waitFor();

  await page.getByLabel("Folder", { exact: true }).fill("/tmp/typo\\xE9");
  await pressButton(page, "Go");
  await page.getByRole("alert").getByText("/tmp/typo\\xE9: no such file or folder").waitFor();
  expect(await page.getByLabel("Folder", { exact: true }).inputValue()).toBe("/tmp/typo\\xE9");
  await followLink(page, "tmp");
  await remove("link/", "The link is removed, and d\\xFE\\x0A. stays.");
  expect(await shell("one", "cat /tmp/d*./new*")).toBe("uploaded");
  await page.close();
});

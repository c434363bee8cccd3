/** The files, terminals and logs of real sandboxes, on the pages of two nodes. */
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { violations } from "../support/axe.ts";
import { watchPage } from "../support/chromium.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { followLink } from "../support/page-forms.ts";
import {
  WIDE,
  expectWorkingTerminal,
  openTerminal,
  screen,
  sleepIn,
  useSandboxSite,
} from "./sandbox-site.ts";

const { site, run } = useSandboxSite();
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

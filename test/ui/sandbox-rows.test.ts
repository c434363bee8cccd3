/** Reads the lists of a cluster with real sandboxes, on the page of the node that has none of them. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Browser, type Page, chromium } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { followLink, pressButton } from "../support/page-forms.ts";
import { cli } from "../support/web-cluster.ts";
import { WIDE, screen } from "./sandbox-site.ts";

const PHONE = { width: 390, height: 844 };
const LONG = "integration-tests-of-the-payment-service-eu-west";
let a: TestDaemon;
let b: TestDaemon;
let browser: Browser;
let work: string;
let forkId: string;

beforeAll(async () => {
  a = (await startWebDaemon()).daemon;
  work = await mkdtemp(join(tmpdir(), "tc-rows-"));
  await writeFile(join(work, "Dockerfile"), "FROM builtin:busybox\nCOPY Dockerfile /\n");
  await cli(a, "build -t mybase:1", work);
  await cli(a, "volume create data");
  await cli(a, "run -d --name tests mybase:1 sh -c", "echo 3 tests have failed; exit 3");
  await cli(a, `run -d --name ${LONG} -v data:/data --label team=pay mybase:1 sleep 1000`);
  await cli(a, "run -d --name done mybase:1 sleep 1000");
  await cli(a, "stop done");
  await cli(a, "sandbox run web --name shop --timeout 1h");
  await a.request("POST", "/v1/sandboxes/shop/snapshots", { display_name: "before" });
  const { body } = await a.request("POST", "/v1/sandboxes/shop/fork", {});
  forkId = (body["items"] as [{ sandbox: { sandbox_id: string } }])[0].sandbox.sandbox_id;
  b = await startMember(a, "b");
  browser = await chromium.launch(CHROMIUM);
});
afterAll(async () => {
  await browser?.close();
  for (const daemon of [a, b]) await daemon?.remove();
  await rm(work, { recursive: true, force: true });
});

async function open(path: string, viewport = WIDE): Promise<Page> {
  const page = await browser.newPage({ viewport, baseURL: b.url });
  const problems = watchPage(page);
  onTestFinished(async () => {
    await page.close();
    expect(problems).toEqual([]);
  });
  await page.goto(path);
  await page.locator('main [hx-trigger="load"]').first().waitFor({ state: "detached" });
  return page;
}

const row = (page: Page, name: string) =>
  page.locator("tbody tr", { has: page.locator(`a.row:text-is("${name}")`) });

/** Loads the page again until the row has the text, because node b learns names by gossip. */
const expectRow = (page: Page, name: string, text: RegExp) =>
  expect
    .poll(() =>
      page
        .reload()
        .then(() => row(page, name).allInnerTexts())
        .then(String),
    )
    .toMatch(text);

test("lists show the names that were typed, and a fork's origin", async () => {
  const page = await open("/ui/sandboxes");
  await expectRow(page, "tests", /mybase:1/);
  await expectRow(page, forkId, /fork of shop/);
  await row(page, forkId).getByRole("link", { name: "shop" }).click();
  await page.getByRole("heading", { name: "shop" }).waitFor();
  await page.goto("/ui/snapshots?sandbox_id=shop");
  await expectRow(page, "before", /\sshop\s/);
  await page.goto("/ui/volumes");
  await expectRow(page, "data", new RegExp(LONG));
  await cli(b, "storage --refresh");
  await page.goto("/ui/storage");
  const largest = page.getByRole("table", { name: "Largest images" });
  await expect
    .poll(() => page.reload().then(() => largest.locator("tbody th").allInnerTexts()))
    .toContain("mybase:1");
  for (const path of ["/ui/templates", "/ui/snapshots", "/ui/volumes", "/ui/storage"]) {
    await page.goto(path);
    // The fork has no name, so only its id may appear.
    const text = (await page.locator("main").innerText()).replaceAll(forkId, "");
    expect(text).not.toMatch(/sb-[0-9a-f]{8}|\+ steps/);
  }
});

test("a sandbox takes one line, with links to its log and terminal", async () => {
  const page = await open("/ui/sandboxes");
  await row(page, "shop").getByText("MiB").first().waitFor();
  const rows = await page.locator("tbody tr").all();
  expect(rows).toHaveLength(5);
  for (const one of rows) expect((await one.boundingBox())?.height).toBeLessThan(42);
  expect(await row(page, "tests").getByRole("link", { name: "Terminal" }).count()).toBe(0);
  await row(page, "tests").getByRole("link", { name: "Log" }).click();
  await page.getByRole("log").getByText("3 tests have failed").waitFor();
  await page.goto("/ui/sandboxes");
  await row(page, "shop").getByRole("link", { name: "Terminal" }).click();
  await pressButton(page, "Open a terminal");
  await screen(page).getByText("#").first().waitFor();
});

test("a failed sandbox stands out and sorts first, and a stopped sandbox does not", async () => {
  const page = await open("/ui/sandboxes?sort=status");
  expect(await page.locator("tbody .st").allInnerTexts()).toEqual([
    ...["Failed", "Running", "Running", "Running", "Stopped"],
  ]);
  expect(await row(page, "tests").innerText()).toContain("exit code 3");
  const colours = await page.evaluate<string[]>(
    `[...document.querySelectorAll("tbody tr")].map((e) => getComputedStyle(e).backgroundColor)`,
  );
  expect(colours.map((colour) => colour === colours[0])).toEqual([
    true,
    false,
    false,
    false,
    false,
  ]);
});

test("the files are a tab of the sandbox, below its name", async () => {
  const page = await open("/ui/sandboxes");
  await row(page, "shop").locator("a.row").click();
  await followLink(page, "Files");
  await page.locator(".tabs [aria-current]", { hasText: "Files" }).waitFor();
  expect(await page.locator("h1").innerText()).toMatch(/^shop\s/);
  expect(await page.title()).toContain("Files of shop");
  await followLink(page, "Log");
  await page.locator("#console").waitFor();
});

test("on a phone, the overview's five sandboxes fit on one screen", async () => {
  const page = await open("/ui/", PHONE);
  const list = await page.locator("#newest-sandboxes").boundingBox();
  expect(list?.height).toBeLessThan(PHONE.height);
  expect(await page.evaluate("document.documentElement.scrollHeight")).toBeLessThan(3_600);
});

test("a project sorts and sees the names of its own sandboxes only", async () => {
  for (const name of ["web", "mybase:1"]) await cli(a, "tpl share", name);
  await cli(a, "project create acme");
  const createToken = async (role: string) =>
    (JSON.parse(await cli(a, `token create --project=acme --role=${role} --json`)) as Token).token;
  const [write, read] = [await createToken("write"), await createToken("read")];
  onTestFinished(async () => {
    const { items } = JSON.parse(await cli(a, "sandbox list --json")) as { items: Row[] };
    for (const { sandbox_id } of items.filter(({ project }) => project === "acme"))
      await cli(a, "rm -f", String(sandbox_id));
    // The other tests read the pages without a token.
    await cli(a, "token reset");
    await expect.poll(() => b.request("GET", "/v1/templates")).toMatchObject({ status: 200 });
  });
  const headers = { authorization: `Bearer ${write}`, "content-type": "application/json" };
  const post = async (path: string, request: object) => {
    const body = JSON.stringify(request);
    const response = await fetch(`${a.url}/v1/sandboxes${path}`, { method: "POST", headers, body });
    expect(response.ok, await response.text()).toBe(true);
  };
  await post("", { template_id: "web", name: "zebra", node: "a" });
  await post("/zebra/fork", {});

  const page = await open("/ui/sign-in");
  await page.locator("[type=password]").fill(read);
  await pressButton(page, "Sign in");
  await page.getByRole("heading", { name: "Project acme" }).waitFor();
  await page.goto("/ui/sandboxes?sort=-sandbox");
  await expect
    .poll(() => page.reload().then(() => page.locator("tbody").innerText()))
    .toMatch(/zebra[^]*fork of zebra/);
  expect(await page.locator("tbody tr").count()).toBe(2);
  // The role `read` may not work in a sandbox.
  expect(await page.getByRole("link", { name: /^(Terminal|Log)$/ }).count()).toBe(0);
  await page.goto("/ui/templates?sort=-template");
  expect((await page.locator("tbody a.row").allInnerTexts()).slice(0, 2)).toEqual([
    "web",
    "mybase:1",
  ]);
});

interface Token {
  readonly token: string;
}

/**
 * While random operations and a node's death happen elsewhere, each open page soon equals a fresh
 * load of its address. The pages are found by crawling.
 */
import { isDeepStrictEqual } from "node:util";
import type { Page } from "playwright-core";
import { beforeAll, expect, test } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { Dice } from "../support/dice.ts";
import { SEED } from "../support/seed.ts";
import { scaled } from "../support/time-scale.ts";
import { type Account, createAccount, sendAs, signIn, useClusterSite } from "./cluster-site.ts";
import { crawl, toShape } from "./crawl.ts";
import { operateRandomly } from "./random-operations.ts";
import { listSamples, makeSample, uniqueName } from "./sample-objects.ts";

/** A page is rendered again at least every 10 s. */
const SOON_MS = 30_000;
const AT_ONCE_MS = 5_000;
const STREAMS_PER_SESSION = 4;

/** Measurements and counters, whose numbers differ between any two moments. */
const MEASURED = [
  // What nodes and sandboxes use now.
  ".use, :has(> meter[aria-label^=Disk]), #sandbox-use dd, tr[id^=sandbox-] td.sub[title]",
  // The members' lag, the sessions' beat, and the counts of messages.
  "#members td:nth-child(6), #sessions td:nth-child(4), #messages :is(summary, td)",
  // Sums that grow while a sandbox runs.
  "[data-title^=Usage] td, tr:has(a[href^='/ui/usage']) td",
  // When a disk was measured, and when a node has last reported a sandbox.
  "[data-title^=Storage] time, tr[id^=ref-] td:last-child",
].join();
/** In these elements, only sizes and milliseconds are measurements. */
const MEASURED_AMOUNTS = ":is([data-title^=Storage], [data-title^=Doctor]) :is(td, p)";

/** What a visitor sees, as lines. A relative time is replaced by the moment that it stands for. */
const READ_CONTENT = `(() => {
  const main = document.querySelector("#main").cloneNode(true);
  const each = (selector, change) => main.querySelectorAll(selector).forEach(change);
  // The graphs consist of measurements, and are loaded by a timer of their own.
  each("#graphs", (e) => e.remove());
  // An open page keeps the log that it has read from a node that is now down.
  if (/does not respond/.test(main.querySelector("[data-obstacle]")?.textContent))
    each("sandbox-log", (e) => e.remove());
  each("time[datetime]", (e) => (e.textContent = e.dateTime));
  each("[data-until], [data-since]", (e) => (e.textContent = e.dataset.until ?? e.dataset.since));
  each("a[href]", (e) => e.append(" <" + e.getAttribute("href") + "> "));
  const hide = (pattern) => (e) => (e.textContent = e.textContent.replace(pattern, "#"));
  each(${JSON.stringify(MEASURED)}, hide(/[\\d.]+( ([KMGT]i)?B)?/g));
  each(${JSON.stringify(MEASURED_AMOUNTS)}, hide(/[\\d.]+ (([KMGT]i)?B|ms)\\b/g));
  main.querySelectorAll("*").forEach((e) => /^(TD|TH|DT)$/.test(e.tagName) && e.append(" | "));
  each("h1, h2, h3, p, tr, li, dd, div, section", (e) => e.append("\\0"));
  const lines = main.textContent.split("\\0").map((line) => line.replace(/\\s+/g, " ").trim());
  const icon = document.querySelector("link[rel=icon]").getAttribute("href");
  return [document.title, icon, ...lines.filter((line) => line !== "")];
})()`;

const HAS_ENDED = `document.querySelector("#offline:not([hidden])")?.textContent.startsWith("Your session has ended") === true`;

interface OpenPage {
  readonly account: Account;
  readonly address: string;
  readonly page: Page;
  /** Loads the same address anew, in another session. */
  readonly fresh: Page;
  readonly isLive: boolean;
}

const site = useClusterSite(["b", "c"]);
const dice = new Dice(SEED);
const keys = new Map([["nodes", ["b"]]]);
const pages: OpenPage[] = [];
let operator: Account;
let customer: Account;
let sleeper = "";

const member = (id: "b" | "c") => site.members[id === "b" ? 0 : 1]!;
const describePage = ({ account, address }: OpenPage) => `${address} as ${account.name}`;
const readContent = (page: Page) => page.evaluate<string[]>(READ_CONTENT);

/** Opens a live page of each shape and tone, every live page of the sleeper, and a form. */
async function openPages(account: Account, toKind: (shape: string, tone?: string) => string) {
  const fresh = await signIn(site, account);
  const chosen = new Map<string, { address: string; isLive: boolean }>();
  const seen = new Map<string, number>();
  // The pages of objects are all read, to find their tones. Their forms and tabs repeat.
  const shouldFollow = (address: string) => {
    const shape = toShape(address);
    seen.set(shape, (seen.get(shape) ?? 0) + 1);
    return (
      address.includes(sleeper) ||
      (shape.endsWith(":id") ? !address.includes("?") : seen.get(shape) === 1)
    );
  };
  for await (const { address, isLive, isForm, tone } of crawl(fresh, ["/ui/"], shouldFollow)) {
    const shape = toShape(address);
    const kind = isForm
      ? "form"
      : address.includes(sleeper)
        ? `${shape} asleep`
        : toKind(shape, tone);
    if (isLive || isForm) chosen.getOrInsert(kind, { address, isLive });
  }
  expect(chosen.keys().toArray()).toContain("form");
  let page = fresh;
  for (const [at, { address, isLive }] of [...chosen.values()].entries()) {
    const isFull = at % STREAMS_PER_SESSION === 0;
    page = await (isFull ? signIn(site, account) : page.context().newPage());
    await page.goto(address);
    await page.evaluate("window.isFirstLoad = true");
    pages.push({ account, address, page, fresh, isLive });
  }
}

/**
 * Returns the lines in which the open page differs from a fresh load.
 * @param loadMs how long the fresh page may take to load a part, such as a log
 */
async function compare({ page, fresh, address }: OpenPage, loadMs = 300): Promise<string[]> {
  await fresh.goto(address);
  let lines: string[] = [];

  const isEqual = async () => {
    const [shown, wanted] = await Promise.all([readContent(page), readContent(fresh)]);
    if (isDeepStrictEqual(shown, wanted)) return true;
    lines = [
      ...shown.filter((line) => !wanted.includes(line)).map((line) => `open:  ${line}`),
      ...wanted.filter((line) => !shown.includes(line)).map((line) => `fresh: ${line}`),
    ];
    return false;
  };
  return waitFor("equal pages", isEqual, loadMs).then(
    () => [],
    () => (lines.length > 0 ? lines : ["the same lines, in another order or number"]),
  );
}

async function expectCurrentPages(after: string): Promise<void> {
  const differences = new Map(pages.filter(({ isLive }) => isLive).map((open) => [open, [""]]));
  const deadline = performance.now() + scaled(SOON_MS);
  // The last pass begins after the deadline, however long a pass takes.
  for (let pass = 0, isLast = false; differences.size > 0 && !isLast; pass++) {
    isLast = performance.now() > deadline;
    for (const open of differences.keys()) {
      // A fresh load of its files wakes the sleeper, so a page may still be one update behind.
      const lines = await compare(open, isLast ? SOON_MS / 2 : pass === 0 ? 300 : 5_000);
      if (lines.length === 0) differences.delete(open);
      else differences.set(open, lines);
    }
  }
  const report = [...differences].flatMap(([open, lines]) => [describePage(open), ...lines]);
  expect(report.join("\n"), `after ${after}`).toBe("");
  for (const open of pages)
    expect(await open.page.evaluate("window.isFirstLoad"), describePage(open)).toBe(true);
}

/** Leaves out the reading of logs, which a page begins anew whenever its sandbox does. */
async function listAuditedActions(): Promise<string[]> {
  const read = ({ name }: Account) => site.a.items(`/v1/audit?actor=token:${name}&limit=500`);
  const rows = (await Promise.all([operator, customer].map(read))).flat();
  return rows.map((row) => String(row["action"])).filter((action) => !action.includes("/log"));
}

const waitForHealthy = (ids: string) =>
  waitFor(`the healthy nodes to be ${ids}`, async () => {
    const healthy = (await site.a.items("/v1/nodes")).filter((node) => node["healthy"] === true);
    return (
      healthy
        .map((node) => node["node_id"])
        .sort()
        .join() === ids
    );
  });

beforeAll(async () => {
  for (const sample of listSamples(site)) {
    // The other states arise from the operations, and each running guest slows the test.
    if (/^(in use|with a volume|protected|shared|tagged|stopped|resizable)$/.test(sample.state))
      continue;
    if (/^(nodes|jobs|cluster)$/.test(sample.kind)) continue;
    const key = await makeSample(site, sample);
    if (sample.state === "asleep") sleeper = key;
    else keys.getOrInsert(sample.kind, []).push(key);
  }
});

beforeAll(async () => {
  operator = await createAccount(site.a, "operator", "admin");
  customer = await createAccount(site.a, "customer", "write", "acme");
  await openPages(operator, (shape, tone) => `${shape} ${tone}`);
  await openPages(customer, (shape) => shape);
});

/** The crawl has found a live page of each kind of object. */
function expectEachKind(): void {
  const shapes = pages.filter(({ isLive }) => isLive).map(({ address }) => toShape(address));
  for (const kind of keys.keys()) expect(shapes.join(" ")).toContain(`/ui/${kind}`);
}

/** A paused page differs from a fresh load, until it is resumed. */
async function pauseAndResume(): Promise<void> {
  const open = pages.find(({ address }) => address === "/ui/secrets")!;
  await open.page.getByRole("button", { name: "Live", exact: true }).click();
  await open.page.getByRole("button", { name: "Paused", exact: true }).waitFor();
  const name = uniqueName("unseen");
  await sendAs(member("b"))("POST", "/v1/secrets", { name, value: "v", hosts: ["example.test"] });
  await expect.poll(async () => (await compare(open)).join()).toMatch(RegExp(`fresh: .*${name}`));
  await open.page.getByRole("button", { name: "Paused", exact: true }).click();
  await expect.poll(() => compare(open)).toEqual([]);
}

/** A sandbox falls asleep while its pages are open. */
async function fallAsleep(): Promise<void> {
  expect(pages.filter(({ address }) => address.includes(sleeper))).not.toEqual([]);
  const readSleep = async () => (await site.a.get(`/v1/sandboxes/${sleeper}`))["asleep_since"];
  const before = await readSleep();
  expect(await site.a.cli(["exec", sleeper, "echo"])).toMatchObject({ code: 0 });
  await waitFor("a new sleep", async () => ![undefined, before].includes(await readSleep()));
}

/** Each page follows random operations at the node. */
async function operateAt(id: "b" | "c"): Promise<void> {
  const readSleep = async () => (await site.a.get(`/v1/sandboxes/${sleeper}`))["asleep_since"];
  const asleepSince = await waitFor("the sleep", readSleep);
  const audited = await listAuditedActions();
  expect(audited).toContain("POST /ui/sign-in");
  const done = await operateRandomly(site, member(id), keys, dice);
  // A kind has no change left once its only object is deleted.
  expect(done.length).toBeGreaterThan(keys.size / 2);
  // Updates wake no sandbox, and write no audit row. A fresh load of files does both, so it is later.
  expect(await listAuditedActions()).toEqual(audited);
  expect(await readSleep()).toBe(asleepSince);
  await expectCurrentPages(done.join(", "));
}

/** Each page follows the death of a node, and operations without that node. */
async function loseNode(): Promise<void> {
  await member("b").killAll();
  await waitForHealthy("a,c");
  const done = await operateRandomly(site, member("c"), keys, dice);
  expect(done).not.toEqual([]);
  await expectCurrentPages(done.join(", "));
}

/** Each page follows the loss of the quorum. */
async function loseQuorum(): Promise<void> {
  await member("c").killAll();
  await waitForHealthy("a");
  await expect
    .poll(() => site.a.get("/v1/cluster"))
    .toMatchObject({ quorum: { available: false } });
  await expectCurrentPages("the loss of the quorum");
}

/** Each page follows the return of the nodes. */
async function bringNodesBack(): Promise<void> {
  await Promise.all(site.members.map((node) => node.start()));
  await waitForHealthy("a,b,c");
  await expectCurrentPages("the return of the nodes");
}

/** Every page says at once that a revocation or a suspension has ended its session. */
async function endSessions(): Promise<void> {
  const expectEnded = async (account: Account) => {
    const isRefused = async () => {
      const headers = { authorization: `Bearer ${account.token}` };
      return !(await fetch(`${site.a.url}/v1/templates`, { method: "HEAD", headers })).ok;
    };
    await waitFor("the pages' node to refuse the token", isRefused);
    const ended = pages
      .filter((open) => open.account === account)
      .map((open) =>
        waitFor("the banner", () => open.page.evaluate<boolean>(HAS_ENDED), AT_ONCE_MS).then(
          () => [],
          () => describePage(open),
        ),
      );
    expect((await Promise.all(ended)).flat()).toEqual([]);
  };
  const send = sendAs(member("c"));
  await send("DELETE", `/v1/tokens/${operator.id}`);
  await expectEnded(operator);
  await send("POST", "/v1/projects/acme/suspend", {});
  await expectEnded(customer);
}

test(
  "open pages follow changes and the deaths of nodes, until their sessions end",
  async () => {
    expectEachKind();
    await pauseAndResume();
    await fallAsleep();
    await operateAt("b");
    await operateAt("c");
    await loseNode();
    await loseQuorum();
    await bringNodesBack();
    await endSessions();
  },
  scaled(1_200_000),
);

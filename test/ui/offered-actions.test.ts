/**
 * For objects in each state, and for each role, every offered action succeeds or stays in its form
 * with a reason. Running its "Same as" sends the same request. The actions are found by crawling.
 *
 * Every role opens every form that it is offered in every state. Sending all those forms would take
 * an hour, so each form is sent at least once in each state, and at least once by each role. A form
 * for ticked rows runs the action of such a form, and is sent only once.
 */

import { buffer } from "node:stream/consumers";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Action, selectionPath } from "../../src/ui/actions/action.ts";
import { ACTIONS } from "../../src/ui/actions/all.ts";
import { type Job, isActive, waitFor } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { type Account, createAccount, signIn, useClusterSite } from "./cluster-site.ts";
import { type Visit, crawl, toPath, toShape } from "./crawl.ts";
import { type Sample, listSamples, makeSample, readSample, uniqueName } from "./sample-objects.ts";
import { createObserver } from "./sent-changes.ts";

const ROLES = [
  ["read", "acme"],
  ["use", "acme"],
  ["write", "acme"],
  ["read"],
  ["use"],
  ["write"],
  ["admin"],
] as const;

/** The paths of the actions that no object of this test is offered, with the reason. */
const OUT_OF_REACH: Readonly<Record<string, string>> = {
  "/compat/:id/adopt": "needs a template that another guest image has booted",
  "/compat/resnapshot/resume": "needs a failed round of new snapshots",
  "/sandboxes/:id/recover": "needs a copy of a sandbox whose node has died",
  "/storage/retention/apply": "needs a rule that is typed first, as in storage.test.ts",
  "/volumes/:id/recover": "needs a copy of a volume whose node has died",
};

const observer = createObserver();
const site = useClusterSite(["b"], observer.env);
const samples = listSamples(site);

/** What a visitor types, by the input's name. A required input that is absent here gets a name. */
const listTexts = (): Readonly<Partial<Record<string, string>>> => ({
  source_image_ref: "builtin:busybox",
  template_id: "web",
  url: site.receiver.url,
  hosts: "api.example.test",
  labels: `team=it's "a $b"`,
  env: "GREETING=hello world",
  size_bytes: "1",
  max_memory_mib: "512",
  timeout_s: "2h",
  cpus: "1",
  copies: "1",
  count: "1",
});

interface Visitor extends Account {
  readonly page: Page;
}

/** An object that is replaced whenever an action has taken it out of its sample's state. */
interface Subject {
  readonly sample: Sample;
  readonly firstKey: string;
  key: string | undefined;
}

interface Offer extends Visit {
  readonly visitor: Visitor;
  readonly action: Action;
  /** Equal for the links to the same form of different objects. */
  readonly form: string;
  readonly subject: Subject | undefined;
}

interface Field {
  readonly name: string;
  readonly value: string;
  readonly isRequired: boolean;
  readonly isSecret: boolean;
  readonly type: string;
  readonly options: readonly string[];
}

const visitors: Visitor[] = [];
const sent: Offer[] = [];
const succeeded = new Set<Action>();
/** The first download, a small bundle, which an upload sends back. */
let file = Buffer.alloc(0);

const matches = (pattern: string, address: string) =>
  RegExp(`^/ui${pattern.replace(":id", "[^/]+")}$`).test(toPath(address));
const findAction = (address: string) =>
  ACTIONS.find(({ path }) => matches(path, address)) ??
  ACTIONS.find((action) => action.selection && matches(selectionPath(action), address));
const toForm = (address: string) =>
  `${toShape(address)}?${new URL(address, site.a.url).searchParams.keys().toArray().join()}`;
const isForRows = ({ action, address }: Offer) => !matches(action.path, address);
const isDestructive = ({ route, tone }: Action) => tone === "danger" || route.startsWith("DELETE");
const describeOffer = ({ address, visitor, subject }: Omit<Offer, "action" | "form">) =>
  `${address} as ${visitor.name}${subject ? ` (${subject.sample.state})` : ""}`;

/** Checks that each link opens, and returns the links to forms. */
async function findOffers(visitor: Visitor, visits: AsyncIterable<Visit>, subject?: Subject) {
  const offers: Offer[] = [];
  for await (const visit of visits) {
    const { address, from, status, problem, obstacle, isForm } = visit;
    if (from === "") continue;
    const link = `the link on ${from} to ${describeOffer({ ...visit, visitor, subject })}`;
    expect.soft(problem ?? obstacle ?? (status >= 400 ? status : undefined), link).toBeUndefined();
    const action = findAction(address);
    if (isForm) expect.soft(action, link).toBeDefined();
    if (isForm && action && !visit.isRowRefused)
      offers.push({ ...visit, visitor, action, subject, form: toForm(address) });
  }
  return offers;
}

/** Chooses offers so that each form is sent in each state and by each role. */
function chooseOffers(offers: readonly Offer[]): Offer[] {
  const chosen: Offer[] = [];
  const isNew = (offer: Offer, part: "visitor" | "subject") =>
    ![...sent, ...chosen].some(
      (other) =>
        other.form === offer.form &&
        (other[part] === offer[part] || offer[part] === undefined || isForRows(offer)),
    );
  for (const offer of offers)
    if (isNew(offer, "visitor") && isNew(offer, "subject")) chosen.push(offer);
  for (const offer of offers)
    if (isNew(offer, "visitor") || isNew(offer, "subject")) chosen.push(offer);
  return chosen.toSorted((a, b) => +isDestructive(a.action) - +isDestructive(b.action));
}

/** Returns the offer for an object that is in the sample's state now. */
async function renew(offer: Offer): Promise<Offer> {
  const { subject } = offer;
  if (subject === undefined) return offer;
  const { sample, firstKey } = subject;
  if (subject.key !== undefined) await sample.restore?.(subject.key);
  const row = subject.key === undefined ? undefined : await readSample(site, sample, subject.key);
  if (row === undefined || !(await sample.holds(row))) {
    await discard(subject);
    subject.key = await makeSample(site, sample);
  }
  const move = (address: string) => address.replaceAll(firstKey, subject.key ?? "");
  return { ...offer, address: move(offer.address), from: move(offer.from) };
}

/** Running guests and nodes would slow the rest of the test. */
async function discard(subject: Subject): Promise<void> {
  if (subject.sample.kind === "sandboxes" && subject.key !== undefined)
    await site.a.request("DELETE", `/v1/sandboxes/${subject.key}`);
  if (subject.sample.kind === "nodes" && subject.key !== undefined) {
    await site.a.request("DELETE", `/v1/nodes/${subject.key}?accept_data_loss=true`);
  }
  subject.key = undefined;
}

async function isStillOffered({ visitor, from, address }: Offer): Promise<boolean> {
  const [visit] = await Array.fromAsync(crawl(visitor.page, [from], () => false));
  return visit?.links.some((link) => toPath(link) === toPath(address)) === true;
}

/** Follows the offer's link, or ticks its row and presses the button. */
async function openForm({ visitor: { page }, from, address }: Offer): Promise<void> {
  await page.goto(from);
  const path = toPath(address);
  const button = page.locator(`#selection [formaction="${path}"]`);
  if ((await button.count()) > 0) {
    const id = new URL(address, site.a.url).searchParams.get("id") ?? "";
    await page.locator(`.select[value="${id}"]`).check();
    await button.click();
  } else {
    // The query can name another object, which has been replaced together with the subject.
    const exact = page.locator(`a[href="${address}"]`);
    const link = (await exact.count()) > 0 ? exact : page.locator(`a[href^="${path}?"]`);
    if ((await link.count()) === 0) throw new Error(`${from} no longer has the link`);
    // The link may be in a closed menu.
    await link.first().dispatchEvent("click");
  }
  await page.locator("#action").waitFor();
  await page.waitForLoadState();
}

const FIELDS = `[...document.querySelectorAll("#action :is(input, textarea, select):not([type=hidden])")]`;

const readFields = (page: Page) =>
  page.evaluate<Field[]>(`${FIELDS}.map((e) => ({
    name: e.name,
    type: e.type,
    // No page can give a browser its chosen file back.
    value: e.type === "file" || (e.type === "checkbox" && !e.checked) ? "" : e.value,
    // A group of choices cannot say that it needs a tick.
    isRequired: e.required || e.matches("fieldset:not(:has(:checked)) *"),
    isSecret: e.type === "password" || e.classList.contains("secret"),
    options: [...((e.list ?? e).options ?? [])].map(({ value }) => value).filter(Boolean),
  }))`);

/**
 * Fills the required inputs, and waits for the new "Same as".
 * @param isThorough also ticks the boxes, and fills the other inputs that have a text
 */
async function fillForm(page: Page, isThorough: boolean): Promise<void> {
  const texts = listTexts();
  const fields = await readFields(page);
  if (fields.some(({ type }) => type === "file"))
    await page.setInputFiles("[type=file]", { name: "upload", mimeType: "", buffer: file });
  const typed = fields.map(({ name, type, value, isRequired, options }, at) => {
    if (type === "file" || value !== "" || !(isRequired || isThorough)) return null;
    if (type === "checkbox") return fields[at - 1]?.name === name ? null : true;
    const known = type === "select-one" ? undefined : texts[name];
    return known ?? (isRequired ? (options[0] ?? uniqueName("typed")) : null);
  });
  if (typed.every((text) => text === null)) return;
  await page.evaluate(`new Promise((resolve) => {
    const typed = ${JSON.stringify(typed)};
    ${FIELDS}.forEach((e, at) => typed[at] !== null && (e[typed[at] === true ? "checked" : "value"] = typed[at]));
    const form = document.querySelector("#action");
    form.addEventListener("htmx:finally:request", () => resolve(), { once: true });
    form.dispatchEvent(new Event("input", { bubbles: true }));
  })`);
}

/** Sends the form, and checks what the visitor then sees. */
async function sendForm({ visitor: { page }, action }: Offer, what: string): Promise<void> {
  const typed = await readFields(page);
  const target = new URL((await page.locator("#action").getAttribute("action")) ?? "", site.a.url);
  const download =
    action.transfer === "download" && page.waitForEvent("download").catch(() => undefined);
  const [response] = await Promise.all([
    page.waitForResponse((to) => to.request().method() === "POST" && to.url() === target.href),
    page.locator("#send").click(),
  ]);
  if (response.status() < 400) {
    if (download) {
      const content = await buffer(await (await download)!.createReadStream());
      if (file.length === 0) file = content;
    } else
      await page
        .locator(response.status() === 200 ? "#confirm:not(:has(#action))" : "#notice")
        .waitFor();
    expect.soft(await page.locator(".problem").allInnerTexts(), what).toEqual([]);
    succeeded.add(action);
    return;
  }
  const reason = page.locator("#problems, .problem");
  const refusal = `${what} is refused with ${response.status()}: ${await reason.innerText()}`;
  const isForeseeable = typed.length === 0 || response.status() === 403;
  expect.soft(isForeseeable || response.status() >= 500, refusal).toBe(false);
  expect.soft(await page.locator("#action #problems").count(), refusal).toBe(1);
  expect.soft(await readFields(page), refusal).toEqual(typed);
}

async function tryOffer(offer: Offer): Promise<void> {
  const { visitor, form } = offer;
  const { page } = visitor;
  const what = describeOffer(offer);
  await openForm(offer);
  await fillForm(page, sent.filter((other) => other.form === form).length % 2 === 0);
  const [line] = await page.locator("#same-as code").allTextContents();
  const secret = (await readFields(page)).find(({ isSecret, value }) => isSecret && value !== "");
  const input = offer.action.transfer === "upload" ? file : (secret?.value ?? "");
  const command = line && (await observer.watchCommand(line, site.a.url, visitor, input));
  const change = await observer.watchPage(visitor, () => sendForm(offer, what));
  if (!command) return;
  expect.soft(change, `${what} has sent no request, but shows ${line}`).toBeDefined();

  expect.soft(command.change, `${what}: ${line}\n${command.stderr}`).toEqual(change);
}

async function tryOffers(offers: readonly Offer[]): Promise<void> {
  for (const chosen of chooseOffers(offers)) {
    let offer = await renew(chosen);
    // An earlier action may have added something, such as a token, that rules this action out.
    if (offer.subject && isDestructive(offer.action) && !(await isStillOffered(offer))) {
      await discard(offer.subject);
      offer = await renew(chosen);
    }
    await tryOffer(offer).catch((error: unknown) => {
      expect.soft(error, describeOffer(offer)).toBeUndefined();
    });
    sent.push(offer);
    await waitFor("all jobs to end", async () => {
      const jobs = ((await site.a.items("/v1/jobs")) as Job[]).filter(isActive);
      // No later action needs a new template, which would boot on every node.
      if (offer.subject === undefined)
        for (const { job_id } of jobs) await site.a.request("POST", `/v1/jobs/${job_id}/cancel`);
      return jobs.length === 0;
    });
    // The object may have lost a part without leaving its state.
    if (offer.subject && isDestructive(offer.action)) await discard(offer.subject);
  }
}

beforeAll(async () => {
  for (const [role, project] of ROLES) {
    const account = await createAccount(
      site.a,
      project ? `${project}-${role}` : role,
      role,
      project,
    );
    visitors.push({ ...account, page: await signIn(site, account) });
  }
});
afterAll(() => observer.remove());

// No node joins while another is dead.
const toGroup = ({ kind, state }: Sample) => (state === "dead" ? `dead ${kind}` : kind);

async function tryGroup(group: readonly Sample[]): Promise<void> {
  const offers: Offer[] = [];
  const subjects: Subject[] = [];
  for (const sample of group) {
    const { kind } = sample;
    const key = await makeSample(site, sample);
    const subject = { sample, firstKey: key, key };
    subjects.push(subject);
    const isAbout = (address: string) =>
      decodeURIComponent(address)
        .split(/[^\w-]/)
        .includes(key);
    for (const visitor of visitors) {
      // A node's removal is offered among the members of the cluster.
      const starts = [`/ui/${kind}`, `/ui/${kind}/${key}`, "/ui/cluster"];
      const visits = crawl(visitor.page, starts, isAbout);
      offers.push(...(await findOffers(visitor, visits, subject)));
    }
  }
  expect(offers).not.toEqual([]);
  await tryOffers(offers);
  for (const subject of subjects) await discard(subject);
}

async function tryOtherLinks(): Promise<void> {
  const offers: Offer[] = [];
  for (const visitor of visitors) {
    // The samples have covered the states, so two addresses of each shape are enough.
    const counts = new Map<string, number>();
    const isRare = (address: string) => {
      const count = counts.get(toForm(address)) ?? 0;
      counts.set(toForm(address), count + 1);
      return count < 2;
    };
    offers.push(...(await findOffers(visitor, crawl(visitor.page, ["/ui/"], isRare))));
  }
  await tryOffers(offers);
}

test(
  "every link opens, and every action works in each state and for each role, and succeeds once",
  async () => {
    for (const group of Map.groupBy(samples, toGroup).values()) await tryGroup(group);
    await tryOtherLinks();
    const missed = ACTIONS.filter((action) => !succeeded.has(action)).map(({ path }) => path);
    expect(missed.toSorted()).toEqual(Object.keys(OUT_OF_REACH).toSorted());
  },
  scaled(1_800_000),
);

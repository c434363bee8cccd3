/** A browser, and a cluster with real guests, the project `acme`, and tokens. */
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { type Browser, type Page, chromium } from "playwright-core";
import { afterAll, beforeAll, expect } from "vitest";
import { CHROMIUM } from "../support/chromium.ts";
import { type Row, type TestDaemon, waitFor } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { pressButton } from "../support/page-forms.ts";
import { scaled } from "../support/time-scale.ts";
import { type Receiver, startReceiver } from "../support/webhook-receiver.ts";

/** Sends a request, and returns the response's body. @throws Error if the request is refused */
export type Send = (method: string, path: string, body?: Row) => Promise<Row>;

export interface Account {
  readonly name: string;
  readonly id: string;
  readonly token: string;
}

export interface ClusterSite {
  /** Serves the pages, and has the shared template `web`. */
  a: TestDaemon;
  members: TestDaemon[];
  browser: Browser;
  /** Refuses the events at `/failing`, except for tests of the webhook. */
  receiver: Receiver;
  /** Host and port of a server that never responds, so that a pull keeps running. */
  silentRegistry: string;
  /** Variables that keep a node from reaching any other host. */
  env: Record<string, string>;
  /** The tokens with which the tests themselves work, as an operator and for `acme`. */
  operator: Account;
  customer: Account;
}

export class Refusal extends Error {}

export const sendAs =
  (node: TestDaemon, account?: Account): Send =>
  async (method, path, body) => {
    // Without an account, the node's socket is used.
    const options = {
      method,
      headers: {
        ...(account && { authorization: `Bearer ${account.token}` }),
        ...(body && { "content-type": "application/json" }),
      },
      ...(body && { body: JSON.stringify(body) }),
    };
    const response = await (account
      ? fetch(node.url + path, options)
      : node.fetch(node.url, path, options));
    const text = await response.text();
    if (!response.ok) throw new Refusal(`${method} ${path}: ${response.status} ${text}`);
    const isJson = response.headers.get("content-type")?.startsWith("application/json") === true;
    return isJson && text !== "" ? (JSON.parse(text) as Row) : {};
  };

export async function createAccount(
  node: TestDaemon,
  name: string,
  role: string,
  project?: string,
): Promise<Account> {
  const made = await sendAs(node)("POST", "/v1/tokens", { name, role, project });
  return { name, id: String(made["token_id"]), token: String(made["token"]) };
}

export async function addMember({ a, members, env }: ClusterSite, id: string): Promise<void> {
  members.push(await startMember(a, id, { usesSocket: true, env }));
}

/** Returns a page in a session of its own. */
export async function signIn({ browser, a }: ClusterSite, { token }: Account): Promise<Page> {
  const context = await browser.newContext({ baseURL: a.url });
  context.setDefaultTimeout(scaled(60_000));
  const page = await context.newPage();
  await page.goto("/ui/sign-in?next=/ui/help");
  await page.locator("[type=password]").fill(token);
  await pressButton(page, "Sign in");
  await page.waitForURL("/ui/help");
  return page;
}

/**
 * Starts the site before the tests of a file.
 * @param env further variables of the node `a`
 */
export function useClusterSite(
  memberIds: readonly string[],
  env: Readonly<Record<string, string>> = {},
): ClusterSite {
  const site = { members: [] as TestDaemon[] } as ClusterSite;
  // The tests send forms that they do not know, so the nodes get a proxy that lets nothing out.
  const outside: (string | undefined)[] = [];
  const proxy = createServer(({ url, socket }) => (outside.push(url), socket.destroy()));
  proxy.on("connect", ({ url }, socket) => (outside.push(url), socket.destroy()));

  const silent = createTcpServer((socket) => socket.resume().on("error", () => undefined));

  beforeAll(async () => {
    await once(silent.listen(0, "127.0.0.1"), "listening");
    site.silentRegistry = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    site.env = {
      TEMPLATECENTER_PROXY: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
      TEMPLATECENTER_NO_PROXY: "127.0.0.1",
    };
    site.receiver = await startReceiver();
    site.receiver.respond = ({ type }, { req }) =>
      req.url === "/failing" && !type.includes("test") ? 500 : 200;
    site.a = (await startWebDaemon([], { usesSocket: true, env: { ...site.env, ...env } })).daemon;
    for (const id of memberIds) await addMember(site, id);
    const send = sendAs(site.a);
    await send("PUT", "/v1/templates/web/sharing", { shared: true });
    const { job_id } = await send("POST", "/v1/templates/web/redo", { distribution_scope: ["b"] });
    expect(await site.a.ended(String(job_id))).toMatchObject({ status: "READY" });
    const private_addresses = [new URL(site.receiver.url).host, site.silentRegistry];
    await send("POST", "/v1/projects", { name: "acme", private_addresses });
    site.operator = await createAccount(site.a, "setup", "admin");
    site.customer = await createAccount(site.a, "acme-setup", "write", "acme");
    for (const member of site.members) {
      const read = () => sendAs(member, site.customer)("GET", "/v1/projects/acme");
      await waitFor("the project at each node", () => read().catch(() => undefined));
    }
    site.browser = await chromium.launch(CHROMIUM);
  });
  afterAll(async () => {
    await site.browser?.close();
    for (const node of [site.a, ...site.members]) await node?.remove();
    site.receiver?.close();
    proxy.close();
    silent.close();
    // The doctor checks the proxy with a name that cannot exist.
    expect(outside.filter((url) => !url?.includes("templatecenter.invalid"))).toEqual([]);
  });
  return site;
}

/** Images, volumes and other objects on the pages of a project's visitor, with real guests. */
import type { Locator, Page } from "playwright-core";
import { beforeAll, expect, test } from "vitest";
import { callsWith } from "../support/customers.ts";
import { fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { startByForm, useCustomerSite } from "./customer-site.ts";

const { site, createToken, signIn } = useCustomerSite();
let send: (method: string, path: string, body?: object) => Promise<void>;

beforeAll(async () => {
  const call = callsWith([site.daemon], await createToken("write"));
  send = async (method, path, body) =>
    expect((await call(0, method, path, body)).status, path).toBeLessThan(300);
});

const listButtons = (within: Locator) => within.locator("a.btn").allInnerTexts();
const findRow = (page: Page, kind: string, name: string) =>
  page.locator(`[id="${kind}-acme/${name}"]`);

async function listVolumes(): Promise<string[]> {
  const { stdout } = await site.daemon.cli(["volume", "list", "--json"]);
  return (JSON.parse(stdout) as { items: { name: string }[] }).items.map(({ name }) => name);
}

test("deleting all volumes keeps a stopped sandbox's, and each that the dialog said would stay", async () => {
  for (const name of ["db", "spare"])
    await send("POST", "/v1/volumes", { name, size_bytes: 16 * 2 ** 20 });
  const volumes = [{ name: "db", path: "/db" }];
  await send("POST", "/v1/sandboxes", { template_id: "web", name: "store", volumes });
  await send("POST", "/v1/sandboxes/store/stop");
  const page = await signIn("write");
  await followLink(page, "Volumes");
  await findRow(page, "volume", "db").getByText("In use").waitFor();
  expect(await listButtons(findRow(page, "volume", "db"))).toEqual([]);
  const askToDeleteAll = async () => {
    await page.goto("/ui/volumes");
    await page.getByLabel("Select all").check();
    await pressButton(page, "Delete selected");
    await page.getByText("has the volume acme/db: delete that first").waitFor();
  };
  await askToDeleteAll();
  await pressButton(page, "Delete 2 selected rows");
  await page.getByText("Done for 1. It failed for 1").waitFor();
  expect(await listVolumes()).toEqual(["db"]);

  await askToDeleteAll();
  await send("DELETE", "/v1/sandboxes/store");
  await pressButton(page, "Delete 1 selected row");
  await page.getByText("has changed since the form was shown").waitFor();
  expect(await listVolumes()).toEqual(["db"]);
  await pressButton(page, "Delete 1 selected row");
  await page.getByText("No volumes yet").waitFor();
});

const THINGS = {
  volumes: { size_bytes: 16 * 2 ** 20 },
  networks: {},
  secrets: { value: "hidden", hosts: ["api.example.test"] },
  webhooks: { url: "https://ci.example.test/hooks", events: ["snapshot.failed"] },
};

test("the audit trail has one name for an object, whether the page or the API changes it", async () => {
  for (const [list, body] of Object.entries(THINGS))
    await send("POST", `/v1/${list}`, { name: "thing", ...body });

  const page = await signIn("write");
  await page.goto("/ui/volumes/thing/resize");
  await fillForm(page, { Size: "900Ti" });
  await pressButton(page, "Resize");
  await page.getByRole("alert").waitFor();
  await page.goto("/ui/volumes/thing/delete");
  await pressButton(page, "Delete volume");
  await page.getByText("The volume was deleted.").waitFor();
  for (const list of Object.keys(THINGS).slice(1)) await send("DELETE", `/v1/${list}/thing`);

  const { stdout } = await site.daemon.cli(["audit", "--subject", "thing", "--json"]);
  const { items } = JSON.parse(stdout) as { items: Record<string, string>[] };
  expect(items.map((row) => `${row["action"]} ${row["subject"]} ${row["result"]}`).sort()).toEqual(
    [
      ...Object.keys(THINGS).flatMap((list) => [
        `POST /v1/${list} acme/thing ok`,
        `DELETE /v1/${list}/{name} acme/thing ok`,
      ]),
      "POST /v1/volumes/{name}/resize acme/thing invalid_request",
    ].sort(),
  );
});

test("a project that owns something is not offered Delete, and its page names what it owns", async () => {
  const { stdout } = await site.daemon.cli(["token", "create", "--role=admin", "--json"]);
  const page = await signIn("read");
  await page.context().clearCookies();
  await page.goto("/ui/sign-in");
  await page.locator("[type=password]").fill((JSON.parse(stdout) as { token: string }).token);
  await pressButton(page, "Sign in");
  await followLink(page, "Projects");
  await followLink(page, "acme");
  await page.getByText(/^active tokens/).waitFor();
  expect(await listButtons(page.locator(".head"))).toEqual([
    "Sandboxes",
    "Make a token",
    "Edit",
    "Suspend",
  ]);
});

test("a project's image starts from the form, and a wrong one is explained at its field", async () => {
  const page = await signIn("write");
  await startByForm(page, `oci:${site.layout}:none`, "shop");
  await page
    .getByText(/is no template, and as an image/)
    .first()
    .waitFor();
  await startByForm(page, `oci:${site.layout}:demo`, "shop");
  await page.getByRole("link", { name: `oci:${site.layout}:demo` }).waitFor();
  expect((await site.daemon.cli(["exec", "acme/shop", "ps"])).stdout).toContain("httpd");
});

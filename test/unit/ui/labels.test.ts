/** Labels, compose projects and the facts of a sandbox, as people read them. */
import { expect, test } from "vitest";
import type { SandboxInfo } from "../../../src/domain/index.ts";
import { aSandbox } from "../../support/fake-http-service.ts";
import { openForm } from "../../support/ui-form.ts";
import { composeLabels, createUiApp, tplId } from "../../support/ui-site.ts";

const toText = (markup = ""): string => markup.replaceAll(/(<[^>]+>|\s)+/g, " ").trim();

async function readPage(path: string, sandboxes: readonly SandboxInfo[]): Promise<string> {
  const { app, service } = createUiApp();
  service.sandboxes.splice(0, 1, ...sandboxes);
  return (await app.request(path)).text();
}

const aContainer = (age: number, project: string, service: string, owner?: string) =>
  aSandbox({
    sandbox_id: `sb-${age}`,
    name: `${project}-${service}-1`,
    project: owner,
    labels: { ...composeLabels(project, service), team: "web" },
    created_at: new Date(1e12 - age * 1_000).toISOString(),
  });

test.each(["/ui/sandboxes", "/ui/", "/ui/nodes/node-a"])(
  "%s groups compose's containers by owner and project",
  async (path) => {
    const page = await readPage(path, [
      aContainer(1, "shop", "web"),
      { ...aContainer(2, "", ""), name: "alone", labels: {} },
      aContainer(3, "shop", "web", "acme"),
      aContainer(4, "shop", "db"),
    ]);
    const heads = page.matchAll(
      /<tr class="group">([^]*?)<\/tr>|<tr id="sandbox-[^]*?(<th[^]*?<\/th>)[^]*?(<td class="notes"[^]*?<\/td>)/g,
    );
    expect([...heads].map(([, group, name, notes]) => toText(group ?? `${name} ${notes}`))).toEqual(
      [
        "Compose project shop 2 containers",
        "shop-web-1 service web · team=web",
        "shop-db-1 service db · team=web",
        "alone",
        "Compose project shop 1 container, project acme",
        "shop-web-1 project acme · service web · team=web",
      ],
    );
    expect(page).toContain(
      'href="/ui/sandboxes?label=com.docker.compose.project%3Dshop&amp;project=acme"',
    );
  },
);

test("a sandbox's page has its compose project, its labels by line, and its networks", async () => {
  const page = await readPage("/ui/sandboxes/sb-1", [aContainer(1, "shop", "web")]);
  expect(toText(page)).toContain("Compose project shop Service web");
  const [shown, folded] = page.split('<details id="internal-labels">');
  expect(toText(shown)).toMatch(/Labels team web$/);
  expect(toText(folded)).toMatch(/^7 internal labels .*com.docker.compose.service web/);
  expect(page).toContain('href="/ui/networks/shop"');
});

test("a sandbox's facts are in plain words", async () => {
  const secrets = [
    { name: "KEY", variable: "KEY" },
    { name: "other", variable: "TOKEN" },
  ];
  const timings = { base_ms: 53_000, running_ms: 600, size_ms: 3_100, total_ms: 3_800 };
  const text = toText(
    await readPage("/ui/sandboxes/sb-1", [aSandbox({ timings, egress: { secrets } })]),
  );
  expect(text).toContain("Secrets KEY other in $TOKEN");
  expect(text).toContain("Start took 3.8 s Timeout none Snapshots Show its snapshots");
});

test("a template's internal labels are on no page, and an edit of its labels keeps them", async () => {
  const { app, service } = createUiApp();
  const path = `/ui/templates/${tplId("a")}`;
  const labels = { "templatecenter.run": "ab12", "templatecenter.run.digest": "cd34", team: "web" };
  Object.assign(service.templates[1]!, { labels });
  for (const address of ["/ui/", "/ui/templates", path, `${path}/labels`]) {
    const page = await (await app.request(address)).text();
    expect(page).toContain("team=web");
    expect(page).not.toContain("templatecenter.run");
  }
  await (await openForm(app, `${path}/labels`)).send({ labels: "" });
  expect(service.templates[1]?.labels).toEqual({
    "templatecenter.run": "ab12",
    "templatecenter.run.digest": "cd34",
  });
});

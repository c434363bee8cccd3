/** Templates, tags and jobs on the page of a real daemon. */
import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { confirmAction, fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { useOperatorSite } from "./operator-site.ts";

const { site, build, text } = useOperatorSite();

const open = (path: string) => site.page.goto(`${site.daemon.url}/ui${path}`);
const input = (label: string) => site.page.getByLabel(label, { exact: true });
const sameAs = () => expect.poll(() => text("#same-as code"));
const offered = async () =>
  (await site.page.locator("main a.btn").allInnerTexts()).map((label) => label.trim());

const fill = (texts: Readonly<Record<string, string>>) => fillForm(site.page, texts);

/** Sends the form, and returns the job that it has started, after its end. */
async function submit(button: string) {
  await pressButton(site.page, button);
  await site.page.waitForURL(/\/ui\/jobs\//);
  return site.daemon.ended(site.page.url().split("/").at(-1) ?? "");
}

test("New template drops nothing that is typed, and its command follows the typing", async () => {
  await open("/templates/new");
  await fill({ Image: site.image, Name: "typed", Labels: "novalue" });
  await pressButton(site.page, "Create template");
  expect(await text("#e-labels")).toContain("NAME=value");
  await fill({ Labels: "team=a b", "Readiness path": "/health", Memory: "512" });
  await pressButton(site.page, "Create template");
  await site.page.locator("#e-container_overrides-probe-port").waitFor();
  await fill({ Ports: "8080, 9000" });
  await sameAs().toContain("--expose-port 8080 --expose-port 9000");
  const command = await text("#same-as code");
  for (const words of ["--name typed", "--probe 8080 --probe-path /health", "--label 'team=a b'"])
    expect(command).toContain(words);
  await submit("Create template");
  expect(await site.daemon.get("/v1/templates/typed/request")).toMatchObject({
    labels: { team: "a b" },
    containers: [{ probe: { port: 8080, path: "/health" }, resources: { mem: "512Mi" } }],
  });
});

test("the command of Rename has the typed name, and jobs are found by that name", async () => {
  await open(`/templates/${await build("unnamed", site.image)}`);
  await followLink(site.page, "Rename");
  await fill({ Name: "renamed" });
  await sameAs().toMatch(/^templatecenter tpl rename tpl-\w+ renamed$/);
  await pressButton(site.page, "Save name");
  await site.page.getByText("The name was saved.").waitFor();
  await open("/jobs?text=renamed");
  expect(await site.page.locator("#jobs tbody tr").allInnerTexts()).toEqual([
    expect.stringContaining("renamed"),
  ]);
});

test("a template whose pull has failed offers only what the daemon accepts", async () => {
  await open("/templates/broken");
  expect(await offered()).toEqual(["Try again", "Delete"]);
  await open("/templates/broken/rename");
  expect(await text("#confirm .err")).toContain("was not created");
  await open("/templates/api");
  expect(await offered()).toEqual(expect.arrayContaining(["Redo", "Rename", "Protect", "Share"]));
  expect(await offered()).not.toContain("Try again");
});

test("a failed template is tried again with all its values, except the password", async () => {
  const container_overrides = {
    command: ["sh", "-c", "echo one\necho two"],
    envs: [{ key: "MODE", value: "a=b" }],
    working_dir: "/srv",
    resources: { cpu: "0.5", mem: "1Gi" },
    probe: { port: 80, path: "/up", timeout_ms: 5_000 },
  };
  const { job_id } = await site.daemon.submit({
    source_image_ref: `${site.image}-mistyped`,
    writable_layer_size: "2Gi",
    display_name: "second-try",
    labels: { team: "web" },
    registry_username: "bot",
    registry_password: "hunter2",
    cube_network_config: { allow_internet_access: false },
    container_overrides,
  });
  const failed = await site.daemon.ended(job_id);
  await open(`/jobs/${job_id}`);
  await followLink(site.page, "Try again");
  const labels = ["Name", "Writable layer size", "Labels", "Environment", "Registry user"];
  expect(await Promise.all(labels.map((label) => input(label).inputValue()))).toEqual([
    ...["second-try", "2Gi", "team=web", "MODE=a=b", "bot"],
  ]);
  expect(await site.page.content()).not.toContain("hunter2");
  expect(await text("#effects")).toMatch(/as before: cube_network_config, command, working_dir/);
  await fill({ Image: site.image, "Registry user": "" });
  const { template_id, status } = await submit("Create template");
  expect(status).toBe("READY");
  expect(await site.daemon.get("/v1/templates/second-try/request")).toMatchObject({
    template_id,
    labels: { team: "web" },
    cube_network_config: { allow_internet_access: false },
    containers: [{ ...container_overrides, resources: { cpu: "500m", mem: "1024Mi" } }],
  });
  const kept = await site.daemon.get(`/v1/templates/${failed.template_id}`);
  expect(kept).toMatchObject({ status: "FAILED" });
});

test("a redo works on the ticked nodes, and says so before", async () => {
  const node = String((await site.daemon.get("/v1/nodes/self"))["node_id"]);
  await open("/templates/api");
  await followLink(site.page, "Redo");
  await input("Only failed replicas").check();
  await site.page.getByText(/^Not possible with this choice/).waitFor();
  await input("Only failed replicas").uncheck();
  await site.page.getByRole("checkbox", { name: node }).check();
  await sameAs().toMatch(new RegExp(`tpl redo tpl-\\w+ --node ${node}$`));
  expect(await submit("Redo")).toMatchObject({ redo_mode: "NODES", redo_scope: [node] });
});

test("a template's page follows a redo and a deletion that are made elsewhere", async () => {
  const id = await build("watched", site.image);
  await open(`/templates/${id}`);
  const { body } = await site.daemon.request("POST", `/v1/templates/${id}/redo`, {});
  const jobId = String(body["job_id"]);
  await site.page.locator(`a[href="/ui/jobs/${jobId}"]`).first().waitFor();
  await site.daemon.ended(jobId);
  await site.daemon.request("DELETE", `/v1/templates/${id}`);
  await expect.poll(() => text("main")).toContain("not found");
});

test("a deletion names the template's tags, and its command gives up only those", async () => {
  const id = await build("tagged", site.image);
  for (const tag of ["prod", "web:v1.0"]) {
    await open(`/templates/${id}`);
    await followLink(site.page, "Promote");
    await fill({ Tag: tag });
    await site.page.getByText(`Tag ${tag} does not exist yet`).waitFor();
    await pressButton(site.page, "Promote");
    await site.page.getByRole("heading", { name: tag, exact: true }).waitFor();
  }
  await open(`/templates/${id}`);
  await followLink(site.page, "Delete");
  expect(await text("#effects")).toContain("Also deleted: 2 tags (prod, web:v1.0).");
  const [, ...words] = (await text("#same-as code")).split(" ");
  expect(words).toEqual(["tpl", "delete", id, "--tag", "prod", "--tag", "web:v1.0"]);
  const refused = await site.daemon.cli(words.slice(0, -2));
  expect(refused.stderr).toContain("would take the tag web:v1.0");
  await pressButton(site.page, "Delete template");
  await site.page.getByText("The template was deleted.").waitFor();
  expect((await site.daemon.request("GET", "/v1/tags/prod")).status).toBe(404);
});

test("a tag is not rolled back to a template that is gone", async () => {
  const old = await build("old", site.image);
  for (const template_id of [old, "api"])
    await site.daemon.request("PUT", "/v1/tags/live", { template_id });
  await open("/templates/old");
  expect(await text(`#tags-${old}`)).toContain("would return here on a rollback");
  await confirmAction(site.page, "Delete", "Delete template");
  await site.page.getByText("The template was deleted.").waitFor();
  await open("/tags/live");
  expect(await offered()).toEqual(["Move", "Delete"]);
});

test("a snapshot is renamed, protected and exported by the forms of templates", async () => {
  await open("/snapshots/before");
  await followLink(site.page, "Rename");
  await fill({ Name: "earlier" });
  await pressButton(site.page, "Save name");
  await site.page.getByText("The name was saved.").waitFor();
  await confirmAction(site.page, "Protect", "Protect");
  await site.page.getByText("The protection was turned on.").waitFor();
  expect(await site.daemon.get("/v1/snapshots/earlier")).toMatchObject({ protected: true });
  const download = site.page.waitForEvent("download");
  await confirmAction(site.page, "Export", "Download bundle");
  const file = await (await download).path();
  await open("/import");
  await fill({ Name: "came-back" });
  await input("Under a new id").check();
  await sameAs().toBe("templatecenter import FILE --name came-back --new-id");
  await input("File").setInputFiles(file);
  await pressButton(site.page, "Import");
  await site.page.getByText("The bundle was imported.").waitFor();
  expect(await site.daemon.get("/v1/snapshots/came-back")).toMatchObject({ status: "READY" });
});

test("a template is exported and imported again with its labels, but not as a damaged bundle", async () => {
  const id = await build("exported", site.image);
  await site.daemon.request("PUT", `/v1/templates/${id}/labels`, { labels: { stage: "export" } });
  await open("/templates?label=stage%3Dexport");
  expect(await site.page.locator("#templates tbody tr").count()).toBe(1);
  await open(`/templates/${id}`);
  const download = site.page.waitForEvent("download");
  await confirmAction(site.page, "Export", "Download bundle");
  expect((await download).suggestedFilename()).toBe(`${id}.bundle`);
  const good = await readFile(await (await download).path());
  const damaged = Buffer.from(good);
  damaged[good.length >> 1]! ^= 1;

  const send = async (buffer: Buffer) => {
    await open("/import");
    await fill({ Name: "imported" });
    await input("Under a new id").check();
    await input("File").setInputFiles({ name: "page.bundle", mimeType: "", buffer });
  };
  await send(damaged);
  await pressButton(site.page, "Import");
  await site.page.getByText("The file is damaged or not a bundle.").waitFor();
  expect(await input("Name").inputValue()).toBe("imported");

  await send(good);
  expect(await submit("Import")).toMatchObject({ status: "READY" });
  expect(await site.daemon.get("/v1/templates/imported")).toMatchObject({
    labels: { stage: "export" },
  });
});

/** What a project gets of the operator's templates and images, on a daemon with an exec driver. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { operate } from "../support/customers.ts";
import { TestDaemon, type Row } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { startLayoutRegistry, type LayoutRegistry } from "../support/layout-registry.ts";
import { Customer } from "../support/projects.ts";
import { tinyTemplate } from "../support/webhook-receiver.ts";

let dir: string;
let daemon: TestDaemon;
let registry: LayoutRegistry;
let operator: Customer, acme: Customer;
let request: Row;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-sharing-"));
  request = await tinyTemplate(dir);
  registry = await startLayoutRegistry(join(dir, "image"));
  daemon = await TestDaemon.make("exec", ["--exec-driver", await referenceDriver(dir)]);
  await daemon.start();
  operator = await Customer.operator(daemon);
  acme = await addProject("acme");
});

afterAll(async () => {
  await Promise.all([daemon.remove(), registry.stop()]);
  await rm(dir, { recursive: true, force: true });
});

async function addProject(name: string, settings: Row = {}): Promise<Customer> {
  await operator.json("POST", "/v1/projects", { name, ...settings });
  return operator.issue({ role: "write", project: name });
}

async function make(path: string, body: Row): Promise<string> {
  const job = await operator.job(`/v1/templates/${path}`, body);
  expect(job).toMatchObject({ status: "READY" });
  return String(job["template_id"]);
}

const create = (display_name: string) => make("from-image", { ...request, display_name });
const start = (caller: Customer, template_id: string) =>
  caller.code("POST", "/v1/sandboxes", { template_id });
const asProject = (caller: Customer, line: string) =>
  daemon.cli(["--server", daemon.url, "--token", caller.token, ...line.split(" ")]);

async function ensureImage(caller: Customer, image: string, more: Row = {}): Promise<string> {
  const { template_id, job_id } = await caller.json("POST", "/v1/images/template", {
    image,
    ...more,
  });
  if (typeof job_id === "string")
    await expect.poll(() => caller.json("GET", `/v1/jobs/${job_id}`)).toHaveProperty("ended_at");
  return String(template_id);
}

it("keeps every new template private, also one that is made from a shared template", async () => {
  const listNew = async (list: string, before: readonly Row[]) =>
    (await acme.items(list)).filter((row) => !before.some((one) => isDeepStrictEqual(one, row)));
  const [templates, tags] = [await acme.items("/v1/templates"), await acme.items("/v1/tags")];
  const base = await create("base");
  await operate(daemon, "tpl share base");
  const events = await acme.watch();
  const bundle = join(dir, "base.bundle");
  await operate(daemon, `tpl export base --output ${bundle}`);
  const imported = await operate(daemon, `import ${bundle} --new-id --name copy --wait --json`);
  const ids = [
    await create("plain"),
    await make("build", { stages: [{ template: base, steps: [] }], tags: ["built:1"] }),
    await ensureImage(operator, `${registry.host}/pulled:demo`),
    String((JSON.parse(imported) as Row)["template_id"]),
  ];
  for (const id of ids) {
    expect(await operator.json("GET", `/v1/templates/${id}`)).toMatchObject({ shared: false });
    expect(await start(acme, id), id).toBe("template_not_found");
    const build = { stages: [{ template: id, steps: [] }] };
    expect(await acme.code("POST", "/v1/templates/build", build), id).toBe("template_not_found");
  }
  expect(await listNew("/v1/templates", templates)).toMatchObject([{ template_id: base }]);
  expect(await listNew("/v1/tags", tags)).toMatchObject([{ name: "base" }]);
  await operator.json("PUT", `/v1/templates/${base}/labels`, { labels: { last: "event" } });
  await expect.poll(() => events.text()).toContain('"last":"event"');
  expect(ids.filter((id) => events.text().includes(id))).toEqual([]);
  await events.close();
  // Nothing has waited for the upgrade's decision, which a member of 0.5.0 would not wait for.
  expect(daemon.output).not.toContain("is now private");
  expect(await start(await operator.issue({ role: "use" }), "plain")).toBe(201);
});

it("keeps a commit private that takes the name of its shared parent", async () => {
  // The exec driver cannot commit.
  const node = await TestDaemon.make("rootfs");
  onTestFinished(() => node.remove());
  await node.start();
  await node.ended((await node.submit({ ...request, display_name: "web" })).job_id);
  await operate(node, "tpl share web");
  await operate(node, "sandbox run web --name work");
  await operate(node, "tpl commit work --name web --wait");
  const commit = await node.get("/v1/templates/web");
  expect(commit).toMatchObject({ shared: false, origin_sandbox_id: expect.stringMatching(/^sb-/) });
  expect(node.output).not.toContain("is now private");
});

it("refuses a private template like a missing template, and names the command", async () => {
  await create("hidden");
  for (const [path, field] of [
    ["/v1/sandboxes", "template_id"],
    ["/e2b/sandboxes", "templateID"],
  ] as const) {
    const send = async (name: string) => {
      const { status, text } = await acme.send(
        "POST",
        path,
        { [field]: name },
        { "x-request-id": "r" },
      );
      return `${status} ${text.replaceAll(name, "NAME")}`;
    };
    expect(await send("hidden")).toBe(await send("absent"));
    expect(await send("hidden")).toMatch(/^404 .*templatecenter tpl share/);
  }
  expect((await asProject(acme, "run --pull never hidden")).stderr).toContain("tpl share");
});

it("shares the next build of a shared name, but not the next target of a tag", async () => {
  await create("app");
  expect(await operate(daemon, "tpl info app")).toContain("shared: no");
  await operate(daemon, "tpl share app");
  await create("app");
  await operate(daemon, "tag promote stable app");
  expect(await start(acme, "stable")).toBe(201);
  expect(await operate(daemon, "images app")).toMatch(/ SHARED [^]* yes /);
  expect(await operate(daemon, "tpl list app")).toMatch(/ SHARED\n.* yes\n/);
  await operate(daemon, `tag promote stable ${await create("draft")}`);
  expect(await start(acme, "stable")).toBe("template_not_found");
});

it("lets a project pull its own copy of an image that the operator has pulled", async () => {
  const image = `${registry.host}/public:demo`;
  const operators = await ensureImage(operator, image);
  const puller = await addProject("puller", { private_addresses: [registry.host] });
  const own = await ensureImage(puller, image);
  expect(own).not.toBe(operators);
  await operate(daemon, `tpl share ${image}`);
  expect(await ensureImage(puller, image)).toBe(own);
});

it("shares an image by its name with a project that cannot pull it", async () => {
  const image = `${registry.host}/private:demo`;
  const query = `/v1/images?name=${image}`;
  const template_id = await ensureImage(operator, image);
  const expectPrivate = async () => {
    expect(await acme.code("GET", query)).toBe("image_not_found");
    expect(await acme.code("POST", "/v1/images/template", { image })).toBe("address_not_allowed");
  };
  await expectPrivate();
  expect(await operate(daemon, `tpl share ${image}`)).toContain("shared: yes");
  expect(await acme.items(query)).toMatchObject([{ template_id }]);
  expect(await ensureImage(acme, image)).toBe(template_id);
  expect(await start(acme, template_id)).toBe(201);

  expect(await acme.code("DELETE", query)).toBe("forbidden");
  expect(await acme.code("PUT", "/v1/images", { name: "mine", image })).toBe("forbidden");
  expect((await asProject(acme, `tpl unshare ${image}`)).stderr).toContain("does not own it");
  // Another conversion of the same name is another template.
  const larger = { writable_layer_size: "32Mi" };
  await ensureImage(operator, image, larger);
  await operate(daemon, `tpl unshare ${template_id}`);
  await expectPrivate();
});

it("builds on, and runs containers of, a built image only while it is shared", async () => {
  const stages = [{ template: await create("parent"), steps: [] }];
  const template_id = await make("build", { stages, tags: ["tool:1"] });
  const image = "example.test/tool:1";
  await operator.json("PUT", "/v1/images", { name: image, image: "tool:1" });
  const lookUp = { image, pull: "never" };
  expect(await acme.code("POST", "/v1/images/template", lookUp)).toBe("image_not_found");
  await operate(daemon, `tpl share ${image}`);
  const parent = await acme.json("POST", "/v1/images/inspect?as_parent=true", { image });
  expect(parent).toMatchObject({ template_id });
  const operators = await ensureImage(operator, image);
  const idle = await ensureImage(acme, image);
  expect(idle).not.toBe(operators);
  expect(await acme.json("GET", `/v1/templates/${idle}`)).toMatchObject({ project: "acme" });
});

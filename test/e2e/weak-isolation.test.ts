/** A node runs the guests of projects without Landlock or KVM only if its operator has chosen that. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, it, onTestFinished } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { guestDaemon, joinMember, startWebDaemon } from "../support/guest-daemon.ts";
import { compileProbe } from "../support/probe.ts";
import { Customer } from "../support/projects.ts";

const dir = await mkdtemp(join(tmpdir(), "tc-weak-"));
afterAll(() => rm(dir, { recursive: true, force: true }));

const SIZE = { resources: { cpu: "1000m", mem: "128Mi" } };
const BUILD = {
  stages: [{ template: "web", steps: [{ type: "run", words: ["sh", "-c", "echo > /built"] }] }],
  start: {},
};

async function addProject(daemon: TestDaemon) {
  const operator = await Customer.operator(daemon);
  await operator.json("POST", "/v1/projects", { name: "acme" });
  return { operator, customer: await operator.issue({ role: "write", project: "acme" }) };
}

const readDoctor = async (daemon: TestDaemon) => (await daemon.cli(["doctor"])).stdout;

it("emulates for a project only by a setting, and keeps what the project has", async () => {
  const daemon = await guestDaemon([], { env: { TEMPLATECENTER_ALLOW_WEAK_ISOLATION: "" } });
  onTestFinished(() => daemon.remove());
  // No driver has this number.
  execFileSync("mknod", [join(dir, "kvm"), "c", "0", "0"]);
  if (existsSync("/dev/kvm")) daemon.mounts["/dev/kvm"] = join(dir, "kvm");
  const restart = async (accelerator: string) => {
    await daemon.stop();
    await daemon.start({ flags: ["--accelerator", accelerator] });
  };
  await restart("emulation");
  const { operator, customer } = await addProject(daemon);
  const image = { source_image_ref: "builtin:busybox", writable_layer_size: "64Mi" };
  const create = (caller: Customer, display_name: string) =>
    caller.job("/v1/templates/from-image", { ...image, display_name, container_overrides: SIZE });
  for (const caller of [customer, operator])
    expect(await create(caller, "web")).toMatchObject({ status: "READY" });
  const post = (path: string, body: Row = {}) =>
    customer.json("POST", `/v1/sandboxes${path}`, body);
  for (const name of ["paused", "stopped", "running"]) await post("", { template_id: "web", name });
  await customer.shell("paused", "echo kept > /dev/shm/note");
  const { snapshot_id } = await post("/running/snapshots");
  await post("/paused/pause");
  await post("/stopped/stop", { grace_s: 0 });

  await restart("auto");
  const refusal = /runs no guests of projects.*accelerator = \\?"emulation/;
  for (const [path, body] of [
    ["/paused/resume", {}],
    ["/paused/resume", { boot: true }],
    ["/stopped/start", {}],
    ["/running/fork", {}],
    ["/running/rollback", { snapshot_id }],
    ["", { template_id: "web" }],
  ] as const)
    await expect(post(path, body), path).rejects.toThrow(refusal);
  const failed = { status: "FAILED", error_message: expect.stringMatching(refusal) as string };
  expect(await create(customer, "later")).toMatchObject(failed);
  expect(await customer.job("/v1/templates/build", BUILD)).toMatchObject(failed);
  const sandboxes = await customer.items("/v1/sandboxes");
  expect(sandboxes.map(({ name, status }) => [name, status]).sort()).toEqual([
    ["paused", "PAUSED"],
    ["running", "RUNNING"],
    ["stopped", "STOPPED"],
  ]);
  expect(await customer.shell("running", "echo on")).toBe("on\n");
  expect(await readDoctor(daemon)).toMatch(/no guests of projects[^]*accelerator = "emulation"/);
  await operator.json("POST", "/v1/sandboxes", { template_id: "web" });

  await restart("emulation");
  await post("/paused/resume");
  expect(await customer.shell("paused", "cat /dev/shm/note")).toBe("kept\n");
  expect(await readDoctor(daemon)).not.toContain("no guests of projects");
});

it("keeps a project's guests, builds and volumes off a member without Landlock", async () => {
  const { daemon: confined, templateId } = await startWebDaemon();
  onTestFinished(() => confined.remove());
  compileProbe(join(dir, "probe"), "static");
  const weak = await guestDaemon(["--node-id", "b", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"], {
    wrapper: [join(dir, "probe"), "no-landlock"],
  });
  onTestFinished(() => weak.remove());
  await joinMember(confined, weak, "b");
  expect(await confined.cli(["tpl", "share", templateId])).toMatchObject({ code: 0 });
  const project = await addProject(confined);
  const [operator, customer] = [await project.operator.at(weak), await project.customer.at(weak)];

  const built = await customer.job("/v1/templates/build", BUILD);
  expect(built).toMatchObject({ status: "READY", template_status: "READY", worked_by: "a" });
  const { template_id } = built;
  const sandbox = await customer.json("POST", "/v1/sandboxes", { template_id });
  expect(sandbox).toMatchObject({ node_id: "a" });
  expect(await customer.json("POST", "/v1/volumes", { name: "data" })).toMatchObject({
    node_id: "a",
  });
  const move = () =>
    operator.json("POST", `/v1/sandboxes/${String(sandbox["sandbox_id"])}/move`, { node: "b" });
  const refusal = /node b runs no guests of projects.*allow_weak_isolation/;
  await expect(move()).rejects.toThrow(refusal);
  await expect(customer.json("POST", "/v1/sandboxes", { template_id, node: "b" })).rejects.toThrow(
    refusal,
  );
  expect(await readDoctor(confined)).toMatch(/node b starts and resumes no guests of projects/);

  await weak.stop();
  await weak.start({ flags: ["--allow-weak-isolation", "no-landlock,emulation"] });
  await expect.poll(move).toMatchObject({ sandbox: { node_id: "b", status: "RUNNING" } });
  await expect
    .poll(() => operator.items(`/v1/templates/${String(template_id)}/replicas`))
    .toMatchObject([{ status: "READY" }, { status: "READY" }]);
});

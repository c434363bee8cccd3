/**
 * Projects across two nodes: `a` has the template and the sandboxes, and requests arrive at `b`.
 */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { Customer } from "../support/projects.ts";

let a: TestDaemon, b: TestDaemon;
let operator: Customer, one: Customer, two: Customer;

beforeAll(async () => {
  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
  operator = await Customer.operator(a);
  await operator.json("PUT", "/v1/templates/web/sharing", { shared: true });
  const customer = async (project: string) => {
    await operator.json("POST", "/v1/projects", { name: project });
    return (await operator.issue({ role: "write", project })).at(b);
  };
  [one, two] = [await customer("one"), await customer("two")];
});

afterAll(() => Promise.all([a.remove(), b.remove()]));

it("keeps a forwarded request within its project", async () => {
  const run = async (customer: Customer, KEY: string) => {
    const request = { template_id: "web", name: "box", env: { KEY } };
    const sandbox = await customer.json("POST", "/v1/sandboxes", request);
    expect(sandbox).toMatchObject({ node_id: "a", project: KEY });
    return String(sandbox["sandbox_id"]);
  };
  const events = await two.watch();
  const [first, second] = [await run(one, "one"), await run(two, "two")];
  expect([await one.shell("box", "echo $KEY"), await two.shell("box", "echo $KEY")]).toEqual([
    "one\n",
    "two\n",
  ]);
  expect(await two.items("/v1/sandboxes?cluster=true")).toMatchObject([{ sandbox_id: second }]);
  expect(await two.code("GET", `/v1/sandboxes/${first}`)).toBe("sandbox_not_found");
  expect(await two.code("POST", `/v1/sandboxes/${first}/snapshots`, {})).toBe("sandbox_not_found");

  const done = await one.json("POST", `/v1/sandboxes/${first}/snapshots`, {});
  const snapshot = `/v1/snapshots/${String(done["snapshot_id"])}`;
  expect(await one.json("GET", snapshot)).toMatchObject({ project: "one" });
  expect(await two.code("GET", snapshot)).toBe("snapshot_not_found");

  await one.json("DELETE", "/v1/sandboxes/box");
  await two.json("DELETE", "/v1/sandboxes/box");
  expect(await one.code("GET", `/v1/sandboxes/${first}/log`)).toBe(200);
  expect(await two.code("GET", `/v1/sandboxes/${first}/log`)).toBe("sandbox_not_found");
  await expect.poll(() => events.text()).toContain(`"sandbox_id":"${second}","deleted":true`);
  expect(events.text()).not.toContain(first);
  await events.close();
});

it("builds a Dockerfile with the project's own uploads and build cache", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-project-build-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const image = join(dir, "image");
  await assembleDemoImage(image);
  await mkdir(join(dir, "app"));
  await writeFile(join(dir, "app/note"), "copied\n");
  const steps = ["COPY note /note", "RUN cat /proc/sys/kernel/random/uuid >>/note"];
  await writeFile(join(dir, "app/Dockerfile"), [`FROM oci:${image}:demo`, ...steps].join("\n"));
  // All builds then run on one node, with its cache.
  await operator.json("POST", "/v1/nodes/b/drain", {});
  const build = async (customer: Customer, project: string): Promise<string> => {
    await operator.json("PUT", `/v1/projects/${project}`, { image_paths: [image] });
    const server = ["--server", a.url, "--token", customer.token];
    const flags = ["--name", "app", "--idle", "--memory", "128", "--writable-layer-size", "64Mi"];
    const built = await a.cli([...server, "tpl", "build", join(dir, "app"), ...flags]);
    expect(built.code, built.stderr).toBe(0);
    await a.cli([...server, "sandbox", "run", "app", "--name", "app"]);
    const note = await customer.shell("app", "cat /note");
    await customer.json("DELETE", "/v1/sandboxes/app");
    return note;
  };
  const notes = [await build(one, "one"), await build(two, "two")];
  for (const note of notes) expect(note).toMatch(/^copied\n[0-9a-f-]{36}\n$/);
  expect(notes[0]).not.toBe(notes[1]);
});

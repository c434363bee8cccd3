/** Sizes of sandboxes through the whole daemon: booted templates, quotas, batches and commits. */
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { addCustomer, callsWith, operate, refusedBy } from "../support/customers.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { sharedFolder } from "../support/shared.ts";

let daemon: TestDaemon;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
});
afterAll(() => daemon.remove());

const post = (path: string, body: Row = {}) => daemon.request("POST", path, body);
const exec = (id: string, line: string) => operate(daemon, `sandbox exec ${id} -- busybox ${line}`);

async function inside(id: string): Promise<{ cpus: number; mib: number }> {
  const kib = Number(/\d+/.exec(await exec(id, "grep MemTotal /proc/meminfo"))?.[0]);
  return { cpus: Number(await exec(id, "nproc")), mib: kib / 1_024 };
}

test("a sandbox that is smaller than its booted template continues from that snapshot", async () => {
  const image = await sharedFolder("demo-image", async (dir) => {
    await assembleDemoImage(dir);
  });
  const { job_id } = await daemon.submit({
    source_image_ref: `oci:${image}:demo`,
    display_name: "usual",
    writable_layer_size: "64Mi",
  });
  expect(await daemon.ended(job_id)).toMatchObject({ status: "READY" });
  const size = { cpus: 0.5, memory: "1Gi" };
  const { body } = await post("/v1/sandboxes", { template_id: "usual", name: "small", ...size });
  expect(body).toMatchObject({
    cpu_count: 1,
    memory_mib: 1_024,
    max_cpu_count: 2,
    max_memory_mib: 2_000,
  });
  expect(body["timings"]).not.toHaveProperty("command_ms");
  const small = await inside("small");
  expect([small.cpus, small.mib > 900, small.mib < 1_152]).toEqual([1, true, true]);

  await operate(daemon, "sandbox resize small --cpus 2 --memory 2000");
  const grown = await inside("small");
  expect([grown.cpus, grown.mib > 1_850]).toEqual([2, true]);
  const refused = await daemon.cli(["sandbox", "resize", "small", "--memory", "3g"]);
  expect(refused).toMatchObject({
    code: 4,
    stderr: expect.stringContaining("--max-memory") as string,
  });

  // The kernel of this template cannot give up that much, so the image starts anew.
  await operate(daemon, "sandbox run usual --name tiny --memory 128");
  expect((await inside("tiny")).mib).toBeLessThan(256);
  await operate(daemon, "sandbox delete small tiny");
});

test("forks, E2B's info, a start after a stop and a commit have the sandbox's size", async () => {
  await operate(daemon, "sandbox run web --id sized --memory 256 --max-memory 1g");
  await operate(daemon, "sandbox resize sized --cpus 2 --memory 384");
  await exec("sized", "touch /dev/shm/kept");
  const size = { cpu_count: 2, memory_mib: 384 };
  expect((await post("/v1/sandboxes/sized/fork")).body).toMatchObject({
    items: [{ sandbox: size }],
  });
  expect(await daemon.get("/e2b/sandboxes/sized")).toMatchObject({ cpuCount: 2, memoryMB: 384 });
  expect(await daemon.get("/v1/sandboxes/sized/stats")).toMatchObject({ cpu_count: 2 });

  const { body: job } = await post("/v1/templates/commit", { sandbox_id: "sized" });
  expect(await daemon.ended(String(job["job_id"]))).toMatchObject({ status: "READY" });
  const { template_id } = job;
  expect((await post("/v1/sandboxes", { template_id, name: "same" })).body).toMatchObject(size);
  await post("/v1/sandboxes", { template_id, name: "larger", memory: "1Gi" });
  expect(await exec("larger", "ls /dev/shm")).toBe("kept\n");
  expect((await inside("larger")).mib).toBeGreaterThan(900);
  expect(await post("/v1/sandboxes", { template_id, memory: "5Gi" })).toMatchObject({
    status: 409,
    body: { code: "size_unavailable", hint: expect.stringContaining("--max-memory") as string },
  });

  await daemon.kill();
  await daemon.start();
  await operate(daemon, "sandbox pause --no-memory sized");
  await operate(daemon, "sandbox resume sized");
  await operate(daemon, "sandbox resize sized --memory 640");
  const { cpus, mib } = await inside("sized");
  expect([cpus, Math.ceil(mib / 128)]).toEqual([2, 5]);
  for (const { sandbox_id } of await daemon.items("/v1/sandboxes")) {
    await operate(daemon, `sandbox delete ${String(sandbox_id)}`);
  }
});

test("a larger class of machine has memory above the gap at 3 GiB, and a batch has one size", async () => {
  const ids = await operate(
    daemon,
    "sandbox run web --count 2 --cpus 1 --memory 3500 --max-cpus 8",
  );
  for (const id of ids.trim().split("\n")) {
    expect(await daemon.get(`/v1/sandboxes/${id}`)).toMatchObject({
      memory_mib: 3_500,
      max_cpu_count: 16,
    });
    expect((await inside(id)).mib).toBeGreaterThan(3_400);
    await operate(daemon, `sandbox delete ${id}`);
  }
});

test("quotas count the size at the start, and what a resize adds", async () => {
  onTestFinished(async () => {
    await operate(daemon, "token reset");
  });
  const made = await post("/v1/tokens", { role: "admin", name: "admin" });
  const admin = callsWith([daemon], String(made.body["token"]));
  await operate(daemon, "tpl share web");
  const acme = await addCustomer([daemon], admin, "acme", { max_memory_mib: 512, max_cpus: 2 });
  const run = (memory: string) =>
    acme.call(0, "POST", "/v1/sandboxes", { template_id: "web", name: "one", memory });
  const resize = (body: Row) => acme.call(0, "POST", "/v1/sandboxes/one/resize", body);
  expect(await run("640Mi")).toMatchObject(refusedBy("max_memory_mib"));
  expect(await run("256Mi")).toMatchObject({ status: 201 });
  expect(await resize({ memory: "640Mi" })).toMatchObject(refusedBy("max_memory_mib"));
  expect(await resize({ cpus: 3 })).toMatchObject(refusedBy("max_cpus"));
  expect(await resize({ memory: "512Mi" })).toMatchObject({ status: 200 });
  await acme.limit({ max_memory_mib: 128 });
  expect(await resize({ cpus: 2 })).toMatchObject({ status: 200 });
  expect((await acme.call(0, "GET", "/v1/projects/acme/quota")).body).toMatchObject({
    used: { cpus: 2, memory_mib: 512 },
  });
  await operate(daemon, "rm -f acme/one");
});

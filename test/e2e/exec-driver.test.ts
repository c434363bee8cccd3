/** A daemon that runs its sandboxes with an operator's executable. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { TestDaemon, processesBelow, waitFor, type Row } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { Customer } from "../support/projects.ts";
import { FROZEN_NOTE } from "../../src/domain/index.ts";
import { readThreadStates } from "../../src/runtime/vm/process-state.ts";

let dir: string;
let daemon: TestDaemon;
let templateId: string;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-exec-"));
  const file = { path: "data", type: "file" as const, content: randomBytes(10_000) };
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries: [file] }], tag: "demo" });
  daemon = await TestDaemon.make("exec", ["--exec-driver", await referenceDriver(dir)]);
  await daemon.start();
  const job = await daemon.submit({
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    container_overrides: { probe: { port: 8080, path: "/" } },
  });
  const ended = await daemon.ended(job.job_id);
  expect([ended.status, ended.error_message]).toEqual(["READY", ""]);
  expect((await daemon.log(job.job_id)).join("\n")).toMatch(/booting boot-tpl-.*\n.*ready \d+ ms/s);
  templateId = job.template_id;
});

afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

async function start(template_id: string, sandbox_id: string): Promise<Row> {
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", {
    template_id,
    sandbox_id,
  });
  expect({ status, body }).toMatchObject({ status: 201, body: { status: "RUNNING" } });
  return body;
}
const note = (sandbox: Row, word = "") => fetchSandbox(sandbox, `/note?${word}`);
const sandbox = (id: string) => daemon.get(`/v1/sandboxes/${id}`);

async function snapshot(sandboxId: string): Promise<string> {
  const response = await daemon.request("POST", `/v1/sandboxes/${sandboxId}/snapshots`, {});
  expect(response).toMatchObject({ status: 201, body: { status: "READY" } });
  return String(response.body["snapshot_id"]);
}

async function createTemplate(): Promise<string> {
  const { job_id } = await daemon.submit({
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
  });
  return (await daemon.ended(job_id)).template_id;
}

describe("a daemon with an exec driver", () => {
  it("refuses a project's policy that the driver cannot enforce", async () => {
    for (const policy of [{ max_disk_iops: 100 }, { network: { deny_out: ["192.0.2.0/24"] } }]) {
      const { body } = await daemon.request("POST", "/v1/projects", { name: "acme", ...policy });
      expect(body).toMatchObject({ code: "driver_unsupported" });
    }
  });

  it("is shown by its node and by doctor", async () => {
    const detail = "reference 1.0: processes of this host";
    expect(await daemon.get("/v1/nodes/self")).toMatchObject({
      driver: "exec",
      driver_capabilities: expect.arrayContaining(["runs_guests", "snapshot", "rollback"]),
      driver_detail: detail,
      guest_image_version: "reference-1",
      versions_extra: { reference: "1.0" },
    });
    const { stdout } = await daemon.cli(["doctor"]);
    expect(stdout).toMatch(new RegExp(`ok +driver +exec: ${detail}`));
    expect(stdout).toMatch(/ok +background work/);
    const metrics = await (await daemon.fetch(daemon.url, "/metrics")).text();
    expect(metrics).toContain('templatecenter_work_keys{queue="replicas",state="failing"} 0');
  });

  it("refuses daemon stop --pause while a sandbox runs, and names the way to end it", async () => {
    await start(templateId, "sb-unpaused");
    const { code, stderr } = await daemon.cli(["daemon", "stop", "--pause"]);
    expect(code).toBeGreaterThan(0);
    expect(stderr).toMatch(/exec driver cannot pause[^]*rm -f sb-unpaused/);
    expect(await daemon.cli(["rm", "-f", "sb-unpaused"])).toMatchObject({ code: 0 });
    expect(await daemon.cli(["daemon", "stop", "--pause"])).toMatchObject({ code: 0 });
    await daemon.start();
  });

  it("starts sandboxes, takes snapshots, rolls back, and ends them without leftovers", async () => {
    const one = await start(templateId, "sb-one");
    expect(await note(one, "before")).toBe("before");
    const id = await snapshot("sb-one");
    expect(await note(one, "after")).toBe("after");

    const two = await start(id, "sb-two");
    expect(two).toMatchObject({ template_id: templateId, snapshot_id: id });
    expect([await note(two), await note(one)]).toEqual(["before", "after"]);

    const rollback = { snapshot_id: id };
    const rolled = await daemon.request("POST", "/v1/sandboxes/sb-one/rollback", rollback);
    expect(rolled).toMatchObject({ status: 200, body: { status: "READY" } });
    const now = await sandbox("sb-one");
    expect(now).toMatchObject({ ports: one["ports"], snapshot_id: id });
    expect(await note(now)).toBe("before");

    for (const sandboxId of ["sb-one", "sb-two"]) {
      expect((await daemon.request("DELETE", `/v1/sandboxes/${sandboxId}`)).status).toBe(204);
    }
    expect((await daemon.request("DELETE", `/v1/snapshots/${id}`)).status).toBe(200);
    await waitFor("its files to go", async () => !(await daemon.names("templates")).includes(id));
    expect(await daemon.names("sandboxes")).toEqual([]);
    expect(await processesBelow(daemon.dataDir)).toEqual([]);
  });

  it("refuses a build from steps and a commit before it creates a job", async () => {
    await start(templateId, "sb-refused");
    const jobs = await daemon.items("/v1/jobs");
    const stages = [{ template: templateId, steps: [{ type: "run", words: ["true"] }] }];
    expect(await daemon.request("POST", "/v1/templates/build", { stages })).toMatchObject({
      status: 501,
      body: { detail: expect.stringContaining("can run build steps that change files") },
    });
    const commit = { sandbox_id: "sb-refused" };
    expect(await daemon.request("POST", "/v1/templates/commit", commit)).toMatchObject({
      status: 501,
      body: { detail: expect.stringMatching(/driver exec of node \S+ cannot commit sandboxes/) },
    });
    expect(await daemon.items("/v1/jobs")).toHaveLength(jobs.length);
    await daemon.request("DELETE", "/v1/sandboxes/sb-refused");
  });

  it("deletes a template with its files", async () => {
    const id = await createTemplate();
    const hasFiles = async () => (await daemon.names("templates")).join().includes(id);
    expect(await hasFiles()).toBe(true);
    expect((await daemon.request("DELETE", `/v1/templates/${id}`)).status).toBe(200);
    await expect.poll(hasFiles).toBe(false);
    await expect.poll(() => processesBelow(daemon.dataDir)).toEqual([]);
  });

  it("finds its sandboxes again after a kill, including one during a rollback", async () => {
    const kept = await start(templateId, "sb-kept");
    await note(kept, "mine");
    const id = await snapshot("sb-kept");
    await note(kept, "later");
    const dead = await start(templateId, "sb-dead");
    const path = "/v1/sandboxes/sb-kept/rollback";
    const cut = daemon.request("POST", path, { snapshot_id: id }).catch(() => undefined);
    await waitFor("the rollback", async () =>
      (await daemon.items("/v1/jobs")).some(
        (job) => job["operation"] === "SNAPSHOT_ROLLBACK" && job["status"] !== "PENDING",
      ),
    );
    await daemon.kill();
    await cut;
    process.kill(Number(dead["pid"]), "SIGKILL");
    await daemon.start();
    const found = await daemon.items("/v1/sandboxes");
    const states = found.map((one) => [one["sandbox_id"], one["status"]]);
    // The ended sandbox's disk stays until somebody removes it.
    expect(Object.fromEntries(states)).toEqual({ "sb-kept": "RUNNING", "sb-dead": "STOPPED" });
    await daemon.request("DELETE", "/v1/sandboxes/sb-dead");
    expect(await daemon.names("sandboxes")).toEqual(["sb-kept"]);
    const back = await sandbox("sb-kept");
    expect(back).toMatchObject({ status: "RUNNING", ports: kept["ports"] });
    expect(await note(back)).toBe(back["snapshot_id"] === id ? "mine" : "later");
    await daemon.request("DELETE", "/v1/sandboxes/sb-kept");
    await daemon.request("DELETE", `/v1/snapshots/${id}`);
  });
});

it("a project's suspension stops the instance's process, also across a crash", async () => {
  const template_id = await createTemplate();
  const operator = await Customer.operator(daemon);
  onTestFinished(async () => {
    await daemon.cli(["token", "reset"]);
  });
  await operator.json("PUT", `/v1/templates/${template_id}/sharing`, { shared: true });
  await operator.json("POST", "/v1/projects", { name: "unpaid" });
  const unpaid = await operator.issue({ project: "unpaid", role: "write" });
  const sandbox = await unpaid.json("POST", "/v1/sandboxes", { template_id });
  const path = `/v1/sandboxes/${String(sandbox["sandbox_id"])}`;
  const send = async (verb: string) =>
    expect(await operator.json("POST", `/v1/projects/unpaid/${verb}`)).toMatchObject({
      confirmed: true,
    });
  await send("suspend");
  await daemon.kill();
  await daemon.start();
  expect(await readThreadStates(Number(sandbox["pid"]))).toMatch(/^T+$/);
  await send("resume");
  await fetchSandbox(await unpaid.json("GET", path), "/");
  await send("suspend");
  expect(await operator.json("GET", path)).toMatchObject({ status: "RUNNING", note: FROZEN_NOTE });
  await operator.json("DELETE", path);
  expect(await readThreadStates(Number(sandbox["pid"]))).toMatch(/^Z?$/);
});

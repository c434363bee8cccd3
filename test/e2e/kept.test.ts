/** A running sandbox and its template survive restarts of the daemon at bad moments. */
import { mkdir, mkdtemp, rm, symlink, unlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { processesBelow, TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { openDriver } from "../support/guest.ts";

const QEMU = "qemu-system-x86_64";
const LONE = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];

let dir: string;
let daemon: TestDaemon;
let templateId: string;
let sandbox: Row;

/** Hides QEMU, as during an upgrade of its package, and restores it. */
const removeQemu = () => unlink(join(dir, "bin", QEMU));
const installQemu = () => symlink(join("/usr/bin", QEMU), join(dir, "bin", QEMU));

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-kept-"));
  await mkdir(join(dir, "bin"));
  await installQemu();
  const { reference } = await assembleDemoImage(join(dir, "image"));
  daemon = await TestDaemon.make("auto", LONE, { env: { PATH: join(dir, "bin") } });
  const { driver } = await openDriver(daemon.dataDir);
  await driver.close({ keepSandboxes: true });
  await daemon.start();
  const job = await daemon.submit({
    source_image_ref: reference,
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    container_overrides: {
      resources: { cpu: "1000m", mem: "128Mi" },
      probe: { port: 8080, path: "/health" },
    },
  });
  const ended = await daemon.ended(job.job_id);
  expect([ended.status, ended.error_message]).toEqual(["READY", ""]);
  templateId = job.template_id;
  sandbox = await run("sb-one");
});

afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

async function run(sandbox_id: string): Promise<Row> {
  const body = { template_id: templateId, sandbox_id };
  const response = await daemon.request("POST", "/v1/sandboxes", body);
  expect(response).toMatchObject({ status: 201, body: { status: "RUNNING" } });
  return response.body;
}

const restart = async (): Promise<void> => {
  await daemon.kill();
  await daemon.start();
};

const found = (on = daemon) => on.get("/v1/sandboxes/sb-one");
/** The sandbox's address and process. */
const isAsBefore = () => ({ status: "RUNNING", pid: sandbox["pid"], ports: sandbox["ports"] });

describe("a sandbox keeps running when the daemon starts", () => {
  it("while QEMU is missing or does not respond, and with another driver", async () => {
    await removeQemu();
    await restart();
    expect(await found()).toMatchObject(isAsBefore());
    expect(await fetchSandbox(sandbox, "/health")).toContain("ok");
    const why = expect.stringContaining(`${QEMU} cannot be run`);
    const self = await daemon.get("/v1/nodes/self");
    expect(self).toMatchObject({ driver: "qemu", driver_error: why });
    expect(self["kernel_version"]).not.toBe("");
    expect((await daemon.cli(["doctor"])).stdout).toMatch(/fail +driver +qemu: .*cannot be run/);
    // Meanwhile no other driver has made the replica again.
    expect(await daemon.names("templates")).toEqual([`${templateId}.g1`]);
    const refused = await daemon.request("POST", "/v1/sandboxes", { template_id: templateId });
    expect(refused).toMatchObject({ status: 503, body: { detail: why } });

    await installQemu();
    await waitFor("QEMU to be used", async () => {
      const { driver_error } = await daemon.get("/v1/nodes/self");
      return driver_error === undefined;
    });
    await run("sb-two");
    await daemon.request("DELETE", "/v1/sandboxes/sb-two");
    expect(await found()).toMatchObject(isAsBefore());

    // The next daemon finds a QEMU that does not respond.
    const pid = Number(sandbox["pid"]);
    process.kill(pid, "SIGSTOP");
    await restart();
    const note = "its QEMU does not respond";
    expect(await found()).toMatchObject({ ...isAsBefore(), note });
    expect((await daemon.cli(["sandbox", "list"])).stdout).toContain(note);
    expect((await daemon.cli(["sandbox", "info", "sb-one"])).stdout).toContain(`note: ${note}\n`);
    const snapshot = await daemon.request("POST", "/v1/sandboxes/sb-one/snapshots", {});
    expect(JSON.stringify(snapshot.body)).toContain(note);
    process.kill(pid, "SIGCONT");
    await waitFor("the note to go", async () => (await found())["note"] === undefined);
    expect(await fetchSandbox(sandbox, "/health")).toContain("ok");

    // Another driver keeps the sandbox, and can also end it.
    const { dataDir } = daemon;
    await daemon.kill();
    const other = await TestDaemon.make("rootfs", LONE, { dataDir });
    await other.start();
    const foreignNote = expect.stringContaining("the qemu driver started it");
    expect(await found(other)).toMatchObject({ ...isAsBefore(), note: foreignNote });
    expect(await fetchSandbox(sandbox, "/health")).toContain("ok");
    await waitFor("the other driver's replica, which needs the image as a file", async () => {
      const [replica] = await other.items(`/v1/templates/${templateId}/replicas`);
      const timings = replica?.["timings"] as Row | undefined;
      return replica?.["status"] === "READY" && timings?.["first_answer_ms"] === undefined;
    });
    await other.stop();

    await daemon.start();
    expect(await found()).toMatchObject(isAsBefore());
    expect((await found())["note"]).toBeUndefined();
    // The template is booted again, because the other driver has replaced it. That driver could not
    // end the guest.
    const path = `/v1/templates/${String(sandbox["template_id"])}`;
    await waitFor("the template's boot", async () => {
      const [replica] = (await daemon.get(path))["replicas"] as Row[];
      return (replica?.["timings"] as Row | undefined)?.["first_answer_ms"] !== undefined;
    });
    await daemon.kill();
    await other.start();
    expect((await other.request("DELETE", "/v1/sandboxes/sb-one")).status).toBe(204);
    expect(await other.sandboxFolders()).toEqual([]);
    expect(await processesBelow(join(dataDir, "sandboxes"))).toEqual([]);
    await waitFor(
      "the disk server to end",
      async () => (await processesBelow(dataDir)).length === 0,
    );
    await other.stop();
  });
});

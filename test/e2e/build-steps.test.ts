/** Templates from steps, made by a daemon in real guests. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { buildExecutable } from "../support/build.ts";
import { runCli, waitFor, type Job, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

let dir: string;
let image: string;
let daemon: TestDaemon;

beforeAll(async () => {
  await guestAssets();
  dir = await mkdtemp(join(tmpdir(), "tc-steps-"));
  ({ reference: image } = await assembleDemoImage(join(dir, "image")));
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

const SMALL = { cpu: "1000m", memory: "128Mi", writable_layer_size: "64Mi" };
const sh = (command: string, at?: string) => ({
  type: "run",
  words: ["/bin/sh", "-c", command],
  ...(at === undefined ? {} : { at }),
});

async function build(request: Row): Promise<Job> {
  const { status, body } = await daemon.request("POST", "/v1/templates/build", {
    ...SMALL,
    ...request,
  });
  expect(status, JSON.stringify(body)).toBe(202);
  return daemon.ended(String(body["job_id"]));
}

/** Runs a command in a sandbox of the template, with the template's own settings. */
async function inSandbox(template_id: string, command: string): Promise<string> {
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", { template_id });
  expect(status, JSON.stringify(body)).toBe(201);
  const id = String(body["sandbox_id"]);
  const args = ["sandbox", "exec", id, "--", "/bin/sh", "-c", command];
  const done = await runCli(await buildExecutable(), ["--data-dir", daemon.dataDir, ...args]);
  expect(done).toMatchObject({ code: 0 });
  await daemon.request("DELETE", `/v1/sandboxes/${id}`);
  return done.stdout;
}

describe("a build", () => {
  it("continues from what earlier builds have done, unless it is forced", async () => {
    const first = sh("head -c 8 /dev/urandom | od -An -tx1 > /first", "one");
    const second = sh("head -c 8 /dev/urandom | od -An -tx1 > /second", "two");
    const make = async (request: Row): Promise<[string, string]> => {
      const job = await build({ start: {}, ...request });
      expect(job).toMatchObject({ status: "READY" });
      const log = (await daemon.log(job.job_id)).join("\n");
      return [await inSandbox(job.template_id, "cat /first /second"), log];
    };
    const [made] = await make({ stages: [{ image, steps: [first, second] }] });
    const [same, log] = await make({ stages: [{ image, steps: [first, second] }] });
    expect(same).toBe(made);
    expect(log).toMatch(/two and all before it are known[^]*exists already and is reused/);
    expect(log).toMatch(/the guest of tpl-\w+ is used, which began with the same files/);
    const [forced] = await make({
      stages: [{ image, steps: [first, { ...second, force: true }] }],
    });
    const [a, b] = [made.split("\n"), forced.split("\n")];
    expect([a[0] === b[0], a[1] === b[1]]).toEqual([true, false]);
    const [latest] = await make({ stages: [{ image, steps: [first, second] }] });
    expect(latest).toBe(forced);
  });

  it("copies from other stages, and begins with templates and with nothing", async () => {
    const tools = {
      name: "tools",
      image,
      steps: [
        sh("mkdir -p /out/sub; echo a > /out/sub/a.txt; echo b > /out/b.txt; ln -s b.txt /out/l"),
      ],
    };
    const copy = (sources: string[], to: string) => ({ type: "copy", stage: "tools", sources, to });
    const last = {
      image: "scratch",
      steps: [
        copy(["/bin"], "/bin"),
        copy(["/out"], "/all"),
        copy(["/out/*.txt", "/out/l"], "/some/"),
        copy(["/out/b.txt"], "/renamed"),
      ],
    };
    const changes = { cmd: ["/bin/httpd", "-f", "-p", "8080", "-h", "/all"] };
    const job = await build({ stages: [tools, last], image_changes: changes });
    expect(job).toMatchObject({ status: "READY" });
    const command = "cat /all/sub/a.txt /some/b.txt /some/l /renamed; ls /some; ls /";
    expect(await inSandbox(job.template_id, command)).toMatch(/^a\nb\nb\nb\nb.txt\nl\nall\nbin\n/);
    const env = { type: "env", values: [["ADDED", "${NONE:-yes}"]] };
    const next = await build({ stages: [{ template: job.template_id, steps: [env] }] });
    expect(next).toMatchObject({ status: "READY" });
    const said = await inSandbox(next.template_id, "echo $ADDED; ps");
    expect(said).toMatch(/^yes\n[^]*httpd -f -p 8080/);
  });

  it("ends an older one of the same name", async () => {
    const stages = [{ image, steps: [sh("sleep 600")] }];
    const { body } = await daemon.request("POST", "/v1/templates/build", {
      ...SMALL,
      stages,
      display_name: "same",
    });
    const job = await build({ stages: [{ image, steps: [] }], display_name: "same", start: {} });
    expect(job).toMatchObject({ status: "READY" });
    const old = await daemon.ended(String(body["job_id"]));
    expect(old).toMatchObject({ status: "FAILED", error_code: "job_cancelled" });
    expect((await daemon.get("/v1/templates/same"))["template_id"]).toBe(job.template_id);
    expect(await daemon.sandboxFolders()).toEqual([]);
  });

  it("goes on after the daemon was killed, and leaves no guest behind", async () => {
    const steps = [sh("echo kept > /kept"), sh("echo begun; sleep 6; echo late > /late", "late")];
    const request = { ...SMALL, stages: [{ image, steps }], start: {} };
    const { body } = await daemon.request("POST", "/v1/templates/build", request);
    const id = String(body["job_id"]);
    await waitFor("the second step", async () => (await daemon.log(id)).includes("begun"));
    await daemon.kill();
    await daemon.start();
    const job = await daemon.ended(id);
    expect(job, (await daemon.log(id)).join("\n")).toMatchObject({ status: "READY" });
    const log = (await daemon.log(id)).join("\n");
    expect(log).toMatch(/step 1 and all before it are known from an earlier build/);
    expect(await daemon.sandboxFolders()).toEqual([]);
    expect(await inSandbox(job.template_id, "cat /kept /late")).toBe("kept\nlate\n");
  });

  it("is made again by a redo when its root filesystem is lost", async () => {
    const steps = [sh("echo made > /made")];
    const job = await build({ stages: [{ image, steps }], start: {}, display_name: "lost" });
    expect(job).toMatchObject({ status: "READY" });
    const { artifact_digest: digest } = await daemon.get("/v1/templates/lost");
    await daemon.stop();
    const [, hex = ""] = String(digest).split(":");
    await rm(join(daemon.dataDir, "artifacts/sha256", hex), { recursive: true });
    await rm(join(daemon.dataDir, "artifacts/chunks/held", hex));
    await daemon.start();
    const { status, body } = await daemon.request("POST", "/v1/templates/lost/redo", {});
    expect(status, JSON.stringify(body)).toBe(202);
    const redo = await daemon.ended(String(body["job_id"]));
    expect(redo, (await daemon.log(redo.job_id)).join("\n")).toMatchObject({ status: "READY" });
    expect(await inSandbox("lost", "cat /made")).toBe("made\n");
  });

  it("fails with the location, the exit code and the last lines of a step", async () => {
    const steps = [sh("echo one; echo two >&2; exit 7", "Dockerfile:9")];
    const job = await build({ stages: [{ image, steps }] });
    expect(job).toMatchObject({ status: "FAILED", error_code: "build_step_failed" });
    expect(job.error_message).toMatch(/^Dockerfile:9: the command ended with code 7:\n/);
    expect(job.error_message).toMatch(/one/);
    expect(job.error_message).toMatch(/two/);
  });
});

/** Takes a template over from a CubeSandbox service. The long test also boots such templates. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { createArtifact, createRequest, startCubeService } from "../support/cube-service.ts";
import { TestDaemon } from "../support/daemon.ts";
import { makeGuestRootfs } from "../support/guest.ts";

const WEB = "tpl-0123456789abcdef01234567";

it("import cubesandbox takes a template with its id and name, and only once", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-cubesandbox-"));
  const service = await startCubeService();
  const daemon = await TestDaemon.make("rootfs", ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  onTestFinished(async () => {
    await Promise.all([daemon.remove(), service.stop()]);
    await rm(dir, { recursive: true, force: true });
  });
  const rootfs = await createArtifact(makeGuestRootfs(dir), "rfs-1", "docker.io/library/web:1");
  service.artifacts.push(rootfs);
  service.templates.push({
    template_id: WEB,
    instance_type: "cubebox",
    version: "v2",
    status: "READY",
    created_at: "2026-06-28T10:00:00Z",
    job_id: "job-1",
    display_name: "web",
    create_request: createRequest(rootfs, {}, { command: ["/bin/httpd"], args: ["-f"] }),
  });
  await daemon.start();
  const importAll = async () => {
    const flags = ["--all", "--json", "--download-dir", join(dir, "downloads")];
    const done = await daemon.cli(["import", "cubesandbox", service.url, ...flags]);
    expect(done.code, done.stderr).toBe(0);
    return JSON.parse(done.stdout) as unknown;
  };
  expect(await importAll()).toMatchObject([{ outcome: "imported", local_template_id: WEB }]);
  const template = await daemon.get("/v1/templates/web");
  expect(template).toMatchObject({ template_id: WEB, status: "READY" });
  expect(await importAll()).toMatchObject([{ outcome: "present" }]);
});

/** `daemon stop --pause` after a crash, with guests that cannot be paused, and before a removal. */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { findVms } from "../../src/runtime/qemu/process/vm-process.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

let daemon: TestDaemon;
beforeEach(async () => {
  ({ daemon } = await startWebDaemon());
  return () => daemon.remove();
});

const stop = () => daemon.cli(["daemon", "stop", "--pause"]);
const listVms = () => findVms([daemon.dataDir]);

async function run(): Promise<number> {
  await daemon.request("POST", "/v1/sandboxes", { template_id: "web", sandbox_id: "box" });
  return (await listVms()).find(({ dir }) => dir.endsWith("/box"))!.id.pid;
}

async function expectFailure(message: RegExp, stopping = stop()): Promise<void> {
  const { code, stderr } = await stopping;
  expect(stderr).toMatch(message);
  expect(code).toBeGreaterThan(0);
}

test.each(["times out", "loses its daemon"])(
  "it fails if a pause %s, and completes the pause later",
  async (fault) => {
    const pid = await run();
    await daemon.cli(["exec", "box", "sh", "-c", "echo kept >/dev/shm/note"]);
    process.kill(pid, "SIGSTOP");
    const stopping = stop();
    await daemon.says("SIGUSR2");
    if (fault === "loses its daemon") await daemon.kill();
    await expectFailure(
      new RegExp(`still run \\(box\\)[^]*daemon restart.*rm -f box.*kill ${pid}`),
      stopping,
    );
    process.kill(pid, "SIGCONT");
    expect((await daemon.cli(["daemon", "status"])).stderr).toContain("keep running (1)");

    expect(await stop()).toMatchObject({ code: 0, stdout: "the daemon has stopped\n" });
    expect(await listVms()).toEqual([]);
    await daemon.start();
    await expect
      .poll(() => daemon.cli(["exec", "box", "cat", "/dev/shm/note"]))
      .toMatchObject({ stdout: "kept\n" });
  },
);

test("it fails, and leaves the guest running, if the memory cannot be saved", async () => {
  const pid = await run();
  await daemon.cli(["exec", "box", "sh", "-c", "echo kept >/dev/shm/note"]);
  await rm(join(daemon.dataDir, "sandboxes/box/origin-state"));
  await expectFailure(/still run \(box\).*not save their memory[^]*pause --no-memory box/);
  expect(await listVms()).toMatchObject([{ id: { pid } }]);
  await daemon.start();
  expect((await daemon.cli(["exec", "box", "cat", "/dev/shm/note"])).stdout).toBe("kept\n");
  expect(await daemon.cli(["pause", "--no-memory", "box"])).toMatchObject({ code: 0 });
  expect(await stop()).toMatchObject({ code: 0, stderr: "" });
});

test("it ends warm VMs, and spares a sandbox whose daemon it cannot start", async () => {
  await daemon.stop();
  await daemon.start({ flags: ["--sandbox-pool-size", "1"] });
  const pid = await run();
  await expect
    .poll(async () => (await listVms()).some(({ dir }) => dir.includes(".waiting")))
    .toBe(true);
  await daemon.kill();
  // Earlier releases write no record.
  await rm(join(daemon.dataDir, "last-start.json"));
  await expectFailure(/still run \(box\).*not known[^]*--detach.*daemon stop --pause/);
  expect(await listVms()).toMatchObject([{ id: { pid } }]);

  await rm(daemon.dataDir, { recursive: true });
  await expectFailure(new RegExp(`has been deleted\\nhint: \`kill ${pid}\``));
});

test("the server of a host folder deletes its record when the data folder is gone", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-stop-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  vi.stubEnv("XDG_STATE_HOME", dir);
  const listRecords = async () =>
    (await readdir(join(dir, "templatecenter/folders"))).filter((name) => name !== "owners");
  const project = await mkdtemp(join(dir, "project-"));
  expect(await daemon.cli(["run", "-d", "-v", `${project}:/project`, "web"])).toMatchObject({
    code: 0,
  });
  expect(await stop()).toMatchObject({ code: 0 });
  expect(await listRecords()).toHaveLength(1);
  await rm(daemon.dataDir, { recursive: true });
  await expect.poll(listRecords).toEqual([]);
});

/** Damaged chunks of a base, and of the image that is built on it. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { IMAGE_IS_LOST } from "../../src/domain/index.ts";
import { buildExecutable } from "../support/build.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";
import {
  MIB,
  awaitState,
  damage,
  pull,
  pushTask,
  readState,
  runTask,
  type Task,
} from "./setup/task-images.ts";

let node: TestDaemon;
let registry: FakeRegistry;
let base: Task;
let baseId: string;

beforeAll(async () => {
  [node, registry] = await Promise.all([guestDaemon(), startFakeRegistry()]);
  await node.start();
  base = pushTask(registry, "base", 4 * MIB);
  baseId = await pull(node, base);
  const context = await mkdtemp(join(tmpdir(), "tc-context-"));
  await writeFile(join(context, "Dockerfile"), `FROM ${base.image}\nRUN echo 1 >/one\n`);
  await cli(node, "build --name child --idle --on-demand", context);
  await rm(context, { recursive: true });
});
afterAll(() => Promise.all([node.remove(), registry.stop()]));

async function losePacks(): Promise<void> {
  await node.stop();
  await node.killAll();
  for (const name of await node.names("artifacts/chunks/packs"))
    await rm(join(node.dataDir, "artifacts/chunks/packs", name));
  await node.start();
}

it("repairs a damaged chunk from its source, and refuses what needs a chunk that no source has", async () => {
  damage(node, base);
  await runTask(node, base, "child");
  await node.says("a damaged artifact was repaired from an image's source");
  for (const id of ["child", baseId]) await awaitState(node, id, undefined);

  // Each kind of start is refused while no source has the chunk, until a pull repairs it.
  const other = pushTask(registry, "other", MIB);
  const otherId = await pull(node, other);
  await cli(node, "run --name stopped child sleep 0");
  for (const name of ["paused", "running"]) await cli(node, `sandbox run child --name ${name}`);
  await cli(node, "sandbox pause paused");
  const blob = registry.blobs.get(base.layer)!;
  registry.blobs.delete(base.layer);
  damage(node, base);
  const args = ["--data-dir", node.dataDir, "run", "--rm", "child", "md5sum", "/task"];
  const reader = execa(process.execPath, [await buildExecutable(), ...args], { reject: false });
  onTestFinished(() => void reader.kill());
  let notices = "";
  reader.stderr.on("data", (text: Buffer) => (notices += text.toString()));
  await waitFor("a notice", async () => /waits for parts of its image: .* damaged/.test(notices));

  expect([await readState(node, baseId), await readState(node, otherId)]).toEqual([
    "damaged",
    undefined,
  ]);
  for (const start of ["run child", "start stopped", "resume paused", "fork running"]) {
    const { stderr } = await node.cli(["sandbox", ...start.split(" ")]);
    expect(stderr, start).toMatch(/the image child \(tpl-\w+\) cannot be used .* is damaged/);
  }

  registry.blobs.set(base.layer, blob);
  await cli(node, "pull", base.image);
  expect((await reader).stdout).toContain(base.md5);
  await awaitState(node, "child", undefined);
  await cli(node, "sandbox resume paused");
  await cli(node, "rm -f stopped paused running");

  // The first start of a built image whose packs are lost fails, and runs no step again.
  const { job_id, template_id } = await node.get("/v1/templates/child");
  await losePacks();
  const { stderr } = await node.cli(["sandbox", "run", "child"]);
  expect(stderr).toContain(`the image child (${String(template_id)}) cannot be used`);
  await waitFor(
    "the loss",
    async () => (await node.get("/v1/templates/child"))["last_error"] === IMAGE_IS_LOST,
  );
  await runTask(node, base);
  expect(await node.get("/v1/templates/child")).toMatchObject({ job_id, image_state: "damaged" });

  // A pull finds missing chunks before a guest has missed them.
  await cli(node, "tpl delete child");
  await losePacks();
  registry.seen.length = 0;
  expect(await pull(node, base, { pull: "always" })).toBe(baseId);
  expect(registry.seen.some(({ path }) => path.endsWith(base.layer))).toBe(true);
  registry.blobs.clear();
  await runTask(node, base);

  // A start and a read end if they find the damage only after they have begun.
  await cli(node, "run --name late", base.image, "sleep", "0");
  await losePacks();
  const [start, read] = await Promise.all([
    node.cli(["sandbox", "start", "late"]),
    node.cli(["run", "--rm", base.image, "md5sum", "/task"]),
  ]);
  for (const { code, stderr } of [start, read]) {
    expect(code).not.toBe(0);
    expect(stderr).toMatch(/image.*artifact rfs-\w+ is damaged/);
  }
});

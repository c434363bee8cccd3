/** Pulls into packs that wait for each other and for disk space, on a small disk. */
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { putImage, reply, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { makeTar } from "../support/oci-image.ts";
import { SmallDisk } from "../support/small-disk.ts";

const MIB = 1024 ** 2;
let disk: SmallDisk;
let daemon: TestDaemon;
let registry: FakeRegistry;
/** The responses that are held back, by the layer's digest. */
const held = new Map<string, (() => void)[]>();

const makeLayer = (mib = 0) =>
  makeTar([{ path: "data", type: "file", content: randomBytes(mib * MIB + 16) }]);

function push(tag: string, ...layers: Buffer[]) {
  const [lowest = ""] = putImage(registry, layers, { tag }).layers;
  return { name: `${registry.host}/app:${tag}`, lowest };
}

async function start(...args: string[]) {
  const cli = startCli(await buildExecutable(), ["--data-dir", daemon.dataDir, ...args]);
  onTestFinished(() => void cli.child.kill("SIGKILL"));
  let stderr = "";
  cli.child.stderr.on("data", (text: string) => (stderr += text));
  const says = async (text: string) => {
    await waitFor(text, () => stderr.includes(text) || cli.child.exitCode !== null);
    expect(stderr).toContain(text);
  };
  return { ...cli, says };
}

/** Starts a pull whose lowest layer does not arrive before `finish`. */
async function startHeld({ name, lowest }: ReturnType<typeof push>) {
  held.set(lowest, []);
  const pull = await start("pull", name);
  await waitFor("the request for the layer", () => held.get(lowest)?.length === 1);
  return pull;
}

async function finish(...commands: Awaited<ReturnType<typeof start>>[]): Promise<void> {
  for (const send of [...held.values()].flat()) send();
  held.clear();
  for (const { code, stderr } of await Promise.all(commands.map(({ ended }) => ended)))
    expect(code, stderr).toBe(0);
}

beforeAll(async () => {
  [disk, registry] = await Promise.all([SmallDisk.make(768 * MIB), startFakeRegistry()]);
  registry.misbehave = (request, response, path) =>
    held.get(path.replace(/.*\//, ""))?.push(() => reply(registry, request, response, path)) !==
    undefined;
  // Without a warm pool, the first pull boots the base snapshot.
  const flags = ["--node-id", "a", "--concurrent-builds", "2", "--sandbox-pool-size", "0"];
  daemon = await guestDaemon([...flags, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"], {
    dataDir: disk.path,
  });
  await daemon.start();
});
afterEach(async () => {
  await finish();
  await disk.free();
});
afterAll(async () => {
  await daemon.remove();
  await Promise.all([disk.remove(), registry.stop()]);
});

/** The boot of the base snapshot waits for a neighbour's reservation. */
async function bootBesideReservation(): Promise<void> {
  await disk.fill(260 * MIB);
  const neighbour = await startHeld(push("neighbour", await makeLayer(20)));
  const first = await start("pull", push("first", await makeLayer()).name);
  await first.says("waiting for 208.0 MiB of disk space on node a");
  await finish(neighbour, first);
}

/** Conversions that wait for a layer keep no other pull out, and each wait is shown. */
async function waitForLayersAndSlots(): Promise<void> {
  const base = await makeLayer();
  const reader = await startHeld(push("reader", base, await makeLayer()));
  const sibling = await start("pull", push("sibling", base, await makeLayer()).name);
  await sibling.says("waiting for layer 1, which is being converted on a");
  const twin = await start("pull", push("twin", base).name, push("other-twin", base).name);
  await twin.says("waiting for ");
  expect(await daemon.cli(["pull", push("small", await makeLayer()).name])).toMatchObject({
    code: 0,
  });

  const second = await startHeld(push("second", await makeLayer()));
  const context = join(disk.path, "../context");
  mkdirSync(context);
  writeFileSync(join(context, "Dockerfile"), `FROM ${registry.host}/app:small\n`);
  const queued = [
    await start("pull", push("queued", await makeLayer()).name),
    await start("build", "--on-demand", context),
  ];
  for (const command of queued) await command.says("waiting for a free slot on node a");
  const job = (await daemon.items("/v1/jobs")).find((one) => one["waiting_for"] === "slot");
  const page = await daemon.fetch(daemon.url, `/ui/jobs/${String(job?.["job_id"])}`);
  expect(await page.text()).toContain("The job is waiting for a free slot on node a");
  await finish(reader, sibling, twin, second, ...queued);
}

/** A pull waits for a neighbour's reservation, and needs no space to link the base snapshot. */
async function waitForReservation(): Promise<void> {
  await disk.fill(120 * MIB);
  const large = await startHeld(push("large", await makeLayer(26)));
  const next = await start("pull", push("next", await makeLayer(18)).name);
  await next.says("waiting for 72.0 MiB of disk space on node a");
  await finish(large, next);
}

/** A pull that can never fit fails with sizes and a remedy. */
async function pullTooMuch(): Promise<void> {
  await disk.fill(60 * MIB);
  const { stderr } = await daemon.cli(["pull", push("huge", await makeLayer(50)).name]);
  expect(stderr).toMatch(/200\.\d MiB are needed on node a, [\d.]+ MiB are free; delete what/);
}

/** A conversion during which the disk fills up begins again when there is room. */
async function fillDuringConversion(): Promise<void> {
  const image = push("interrupted", await makeLayer(20));
  const pull = await startHeld(image);
  await disk.fill(4 * MIB);
  await finish();
  await waitFor(
    "the failed write",
    async () =>
      /ENOSPC|no space left/i.test(JSON.stringify(await daemon.items("/v1/artifacts"))) ||
      (await daemon.request("GET", "/readyz")).status === 503,
  );
  await disk.free();
  await finish(pull);
  expect(registry.seen.filter(({ path }) => path.endsWith(image.lowest))).toHaveLength(2);
}

it("pulls wait for space and for each other, and fail only if they can never fit", async () => {
  // Only the node's first pull boots the base snapshot, which the later pulls link.
  for (const step of [
    bootBesideReservation,
    waitForLayersAndSlots,
    waitForReservation,
    pullTooMuch,
    fillDuringConversion,
  ]) {
    await step();
    await disk.free();
  }
});

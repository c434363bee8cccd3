/** Workers die in the middle of operations, and share what exists once on a node. */
import { existsSync } from "node:fs";
import { mkdir, readFile, readdir, rmdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { readVmRecord } from "../../src/runtime/vm/folders/vm-folder.ts";
import { waitFor } from "../support/daemon.ts";
import { listLiveNames } from "../support/live-files.ts";
import { getStatus } from "./setup/sleep-node.ts";
import {
  cli,
  crashAfterCreating,
  crashWorkers,
  daemon,
  get,
  post,
  run,
  sh,
  toStart,
  useWorkerNode,
} from "./setup/worker-node.ts";

useWorkerNode();

const IDS = ["one", "two", "three"];
const listFolders = () => readdir(join(daemon.dataDir, "sandboxes"));
const listWorkFolders = async () =>
  (await listFolders()).filter((name) => /^\.(?!bases$|waiting$|content$)/.test(name));

/** Starts a sandbox in each worker, with a word in its memory and on its disk. */
const runThree = () =>
  Promise.all(
    IDS.map(async (id) => {
      await run(id);
      await sh(id, `echo ${id} | tee /dev/shm/word >/word`);
    }),
  );

/** Waits until the sandbox runs a command, and resumes it if an interrupted pause has succeeded. */
async function expectWhole(id: string): Promise<void> {
  await waitFor(`${id} to respond`, async () => {
    if ((await get(id))["status"] === "PAUSED") await post(`/${id}/resume`);
    return (await daemon.cli(["sandbox", "exec", id, "--", "sh", "-c", ":"])).code === 0;
  });
  expect(await sh(id, "cat /dev/shm/word /word")).toBe(`${id}\n${id}\n`);
}

/** Sends the requests, and ends the workers when a request has made a folder. */
async function crashDuring(paths: readonly string[], hasBegun: () => Promise<boolean>, body = {}) {
  const responses = Promise.all(
    paths.map((path) => daemon.request("POST", `/v1/sandboxes${path}`, body)),
  );
  const state = { hasEnded: false };
  void responses.finally(() => (state.hasEnded = true));
  while (!state.hasEnded && !(await hasBegun()));
  await crashWorkers();
  for (const { status, body: problem } of await responses) {
    if (status >= 300) expect([status, problem["retryable"]]).toEqual([503, true]);
  }
}

const hasWorkFolder = async () => (await listWorkFolders()).length > 0;

test("a death during pauses, resumes or forks leaves each sandbox whole, and no leftovers", async () => {
  await runThree();
  const isSaving = async () =>
    (await readdir(join(daemon.dataDir, "sandboxes/one"))).some((name) => name.includes("paus"));
  await crashDuring(
    IDS.map((id) => `/${id}/pause`),
    isSaving,
  );
  await Promise.all(IDS.map(expectWhole));

  await Promise.all(IDS.map((id) => post(`/${id}/pause`)));
  await crashDuring(
    IDS.map((id) => `/${id}/resume`),
    hasWorkFolder,
  );
  await Promise.all(IDS.map(expectWhole));

  await crashDuring(
    IDS.map((id) => `/${id}/fork`),
    hasWorkFolder,
  );
  await Promise.all(IDS.map(expectWhole));
  await waitFor("the leftovers' removal", async () => !(await hasWorkFolder()));
});

test("a pause, resume or sleep that is complete on the disk succeeds although its worker dies", async () => {
  await run("one", { delete_when: "stopped" });
  await sh("one", "echo one | tee /dev/shm/word >/word");
  const paused = await crashAfterCreating(/one\/paused$/, () => post("/one/pause"));
  expect(paused["status"]).toBe("PAUSED");
  // Between the two renames of the swap, the sandbox has no folder.
  for (const step of [/\.gone-one$/, /sandboxes\/one$/]) {
    expect(await crashAfterCreating(step, () => post("/one/resume"))).toMatchObject({
      status: "RUNNING",
    });
    expect(await sh("one", "cat /dev/shm/word /word")).toBe("one\none\n");
    await post("/one/pause");
  }
  const sleeper = await crashAfterCreating(/two\/paused$/, () => run("two", { sleep_after_s: 1 }));
  await waitFor("the sleep", async () => "asleep_since" in (await get("two")));
  expect(await getStatus(sleeper)).toBe(200);
});

test("a start from the disk that a death interrupts leaves the sandbox whole, with its volumes", async () => {
  await cli("volume", "create", "kept", "--size", "64MiB");
  await run("one", { volumes: [{ name: "kept", path: "/data" }] });
  await sh("one", "echo disk >/word; echo volume >/data/word; sync");
  const incoming = join(daemon.dataDir, "sandboxes/.incoming-move");
  await mkdir(incoming);
  for (const [end, begin] of [
    [["stop", "--timeout", "0"], "start"],
    [["pause", "--no-memory"], "resume"],
  ] as const) {
    await cli("sandbox", ...end, "one");
    const started = await crashAfterCreating(/sandboxes\/one$/, () => post(`/one/${begin}`));
    expect(started["status"]).toBe("RUNNING");
    expect(await sh("one", "cat /word /data/word")).toBe("disk\nvolume\n");
  }
  // The folder of a transfer is not the dead worker's.
  await waitFor("the leftovers' removal", async () => (await listWorkFolders()).length <= 1);
  await rmdir(incoming);
});

test("the spawners of dead workers are reaped", async () => {
  await runThree();
  const findSpawner = async (id: string) => {
    const record = await readVmRecord(join(daemon.dataDir, "sandboxes", id));
    const status = await readFile(`/proc/${record!.process.pid}/status`, "utf8");
    return `/proc/${/^PPid:\t(\d+)/m.exec(status)![1]}`;
  };
  const spawners = await Promise.all(IDS.map(findSpawner));
  for (const one of spawners) expect(await readFile(`${one}/comm`, "utf8")).toMatch(/^spawner/);
  await crashWorkers();
  await waitFor("the spawners to be gone", () => !spawners.some((one) => existsSync(one)));
  await Promise.all(IDS.map(expectWhole));
});

test("a start that a death interrupts is undone, and frees its id and its turn", async () => {
  await runThree();
  for (let round = 0; round < 3; round++) {
    const id = `late-${round}`;
    await crashDuring([""], async () => (await listFolders()).includes(id), toStart(id));
    await Promise.all(IDS.map(expectWhole));
    await daemon.request("DELETE", `/v1/sandboxes/${id}`);
    expect(await listFolders()).not.toContain(id);
    await run(id);
  }
});

/** Counts the layers of a volume, and those in temporary images beside the volume. */
const countLayers = (volume: string) =>
  listLiveNames(join(daemon.dataDir, "volumes")).filter(
    (name) => name.startsWith(`${volume}.`) && name.endsWith(".layer"),
  ).length;

test("a volume has one writer among all workers, and its layers are merged in the writer's", async () => {
  await cli("volume", "create", "data", "--size", "64MiB");
  await runThree();
  const volumes = [{ name: "data", path: "/data" }];
  for (let round = 0; round < 3; round++) {
    await run(`writer-${round}`, { volumes });
    await sh(`writer-${round}`, `echo ${round} >>/data/rounds`);
    for (const copy of ["a", "b", "c"]) {
      await sh(`writer-${round}`, `date >>/data/${copy}`);
      await cli("volume", "snapshot", "create", "data", copy);
      await cli("volume", "snapshot", "delete", "data", copy);
    }
    await waitFor("the merges", () => countLayers("data") < 4);
    if (round === 1) await crashWorkers();
    await sh(`writer-${round}`, "sync");
    await cli("sandbox", "delete", `writer-${round}`);
    await run(`filler-${round}`);
  }
  await run("reader", { volumes });
  expect(await sh("reader", "cat /data/rounds")).toBe("0\n1\n2\n");
  expect(daemon.output).not.toContain("a sandbox is starting with it");
});

test("a death during a volume's merge leaves no temporary image beside the volume", async () => {
  await cli("volume", "create", "merged", "--size", "64MiB");
  await run("one", { volumes: [{ name: "merged", path: "/data" }] });
  // The third snapshot makes the fourth layer, and the merge links the layers into a temporary image.
  await crashAfterCreating(/volumes\/merged\.ext4\.(?!layers)/, async () => {
    for (const copy of ["a", "b", "c"]) {
      await sh("one", `echo ${copy} >>/data/words`);
      await cli("volume", "snapshot", "create", "merged", copy);
      await cli("volume", "snapshot", "delete", "merged", copy);
    }
  });
  await waitFor("the repeated merge and the removal", () => countLayers("merged") === 1);
  expect(await sh("one", "cat /data/words")).toBe("a\nb\nc\n");
});

test("a death cuts the download that a worker writes, and ends a command's events with the reason", async () => {
  await runThree();
  const url = `${daemon.url}/v1/sandboxes/one`;
  const download = await fetch(`${url}/files?path=/dev/zero`);
  const command = await fetch(`${url}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ command: ["sleep", "600"] }),
  });
  await crashWorkers();
  await expect(download.arrayBuffer()).rejects.toThrow("terminated");
  const events = (await command.text()).trim().split("\n");
  expect(JSON.parse(events.at(-1) ?? "")).toMatchObject({ error: { code: "sandbox_unavailable" } });
  await expectWhole("one");
  expect(await (await fetch(`${url}/files?path=/word`)).text()).toBe("one\n");
});

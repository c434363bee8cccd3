/** Several workers run a node's sandboxes, and the death of a worker loses none. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { processesBelow, waitFor } from "../support/daemon.ts";
import { getStatus } from "./setup/sleep-node.ts";
import { crashWorkers, daemon, get, post, run, sh, useWorkerNode } from "./setup/worker-node.ts";

useWorkerNode();

const KEEP = "sleep 4321 >&- 2>&- & echo $! >/dev/shm/pid";
const FIND = "cat /proc/$(cat /dev/shm/pid)/comm";

/** Collects a sandbox's log until the test ends. */
async function followLog(id: string): Promise<() => string> {
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const url = `${daemon.url}/v1/sandboxes/${id}/log?follow=true`;
  const { body } = await fetch(url, { signal: stop.signal });
  let text = "";
  const read = async () => {
    for await (const bytes of body ?? []) text += Buffer.from(bytes).toString();
  };
  read().catch(() => undefined);
  return () => text;
}

test("running, sleeping and paused sandboxes and a log's follower outlive their workers", async () => {
  const [running, sleeping] = await Promise.all([
    run("running"),
    run("sleeping", { sleep_after_s: 1 }),
    run("paused"),
  ]);
  await Promise.all(["running", "sleeping", "paused"].map((id) => sh(id, KEEP)));
  await post("/paused/pause");
  await waitFor("the sleep", async () => "asleep_since" in (await get("sleeping")));
  const readLog = await followLog("running");
  const readLines = () => [...readLog().matchAll(/^line (\d+)$/gm)].map(([, line]) => Number(line));
  const count = "i=0; while [ ! -e /dev/shm/end ]; do echo line $i; i=$((i+1)); sleep 0.02; done";
  await sh("running", `(${count}) >/proc/1/fd/1 2>&- &`);
  await waitFor("the first lines", () => readLines().length > 0);

  await crashWorkers();

  const seen = readLines().length;
  await waitFor("further lines", () => readLines().length > seen + 20);
  expect(await sh("running", `touch /dev/shm/end; ${FIND}`)).toBe("sleep\n");
  expect(readLines()).toEqual(readLines().map((_, line) => line));
  expect(await get("running")).toMatchObject({ status: "RUNNING", pid: running["pid"] });
  await waitFor("the host port", async () => (await getStatus(sleeping).catch(() => 0)) === 200);
  expect(await sh("sleeping", FIND)).toBe("sleep\n");
  await post("/paused/resume");
  expect(await sh("paused", FIND)).toBe("sleep\n");

  process.kill(Number(running["pid"]), "SIGKILL");
  await waitFor("the exit", async () => (await get("running"))["status"] === "STOPPED");
  for (const id of ["running", "sleeping", "paused"])
    await daemon.request("DELETE", `/v1/sandboxes/${id}`);
  const sandboxes = join(daemon.dataDir, "sandboxes");
  const warm = await processesBelow(join(sandboxes, ".waiting"));
  expect((await processesBelow(sandboxes)).filter((pid) => !warm.includes(pid))).toEqual([]);
});

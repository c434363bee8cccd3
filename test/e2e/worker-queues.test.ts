/** Background work that fails in a worker's thread. */
import { execFileSync, spawnSync } from "node:child_process";
import { readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { daemon, post, run, useWorkerNode } from "./setup/worker-node.ts";

useWorkerNode();

test("doctor reports a folder that a worker cannot remove, until a retry has removed it", async () => {
  const sandboxesDir = join(daemon.dataDir, "sandboxes");
  const listReplaced = async () =>
    (await readdir(sandboxesDir)).filter((name) => name.includes("gone-one"));
  const isReported = async () =>
    /background work +temporary-folders has failed \d+ times/.test(
      (await daemon.cli(["doctor"])).stdout,
    );
  await run("one");
  await post("/one/pause");
  const immutable = join(sandboxesDir, "one/immutable");
  await writeFile(immutable, "");
  execFileSync("chattr", ["+i", immutable]);
  try {
    await post("/one/resume");
    await waitFor("the warning", isReported);
    expect(await listReplaced()).toEqual([".gone-one-1.new"]);
  } finally {
    spawnSync("chattr", ["-R", "-f", "-i", sandboxesDir]);
  }
  await waitFor("the end of the warning", async () => !(await isReported()));
  expect(await listReplaced()).toEqual([]);
});

/** Requests that must first boot a base snapshot, on a disk that has too little space for that. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { DEFAULT_DRIVES } from "../../src/runtime/vm/guests/drive-count.ts";
import { operate } from "../support/customers.ts";
import type { Row } from "../support/daemon.ts";
import {
  MIB,
  admin,
  daemon,
  disk,
  get,
  succeed,
  useSmallDiskNode,
} from "./setup/small-disk-node.ts";

const FREE_MIB = 60;

// With these thresholds, only the boot's own reservation can refuse a request.
useSmallDiskNode(["--storage-thresholds", "97,98,99"]);
// As after an update of the host: the template still runs, but its base is out of service.
beforeAll(() => rm(join(daemon.dataDir, "sandboxes/.bases"), { recursive: true }));

async function expectRefusal(path: string, request: Row): Promise<void> {
  await disk.fill(FREE_MIB * MIB);
  const { body } = await admin(0, "POST", path, request);
  await disk.free();
  expect(JSON.stringify(body)).toMatch(/start: about [\d.]+ MiB are needed on node a/);
}

// The node has the base snapshot after the first resume, so all refusals come before it.
test("resumes and starts that boot are refused, and the sandboxes resume when there is space", async () => {
  const resumes = [
    { name: "without-memory", mode: "filesystem", request: {} },
    { name: "booted", mode: "full", request: { boot: true } },
  ];
  for (const { name, mode, request } of resumes) {
    await operate(daemon, `sandbox run web --name ${name}`);
    await succeed(name, "echo kept >/note");
    expect((await admin(0, "POST", `/v1/sandboxes/${name}/pause`, { mode })).status).toBe(200);
    await expectRefusal(`/v1/sandboxes/${name}/resume`, request);
    expect(await get(name)).toMatchObject({ status: "PAUSED" });
  }

  // The template's machine is too small for this start, and has too few drives for the next.
  await expectRefusal("/v1/sandboxes", { template_id: "web", max_memory: "8Gi" });
  const volumes = Array.from({ length: DEFAULT_DRIVES + 1 }, (_, index) => ({
    name: `data-${index}`,
    path: `/data-${index}`,
  }));
  for (const { name } of volumes) await operate(daemon, `volume create ${name}`);
  await expectRefusal("/v1/sandboxes", { template_id: "web", volumes });

  for (const { name } of resumes) {
    await operate(daemon, `sandbox resume ${name}`);
    expect(await succeed(name, "cat /note")).toBe("kept\n");
  }
});

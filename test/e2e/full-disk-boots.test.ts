/** Requests that must first boot a base snapshot, on a disk that has too little space for that. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeAll, expect, test } from "vitest";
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
afterEach(() => disk.free());

async function expectRefusal(path: string, request: Row): Promise<void> {
  await disk.fill(FREE_MIB * MIB);
  const { body } = await admin(0, "POST", path, request);
  expect(JSON.stringify(body)).toMatch(/start: about [\d.]+ MiB are needed on node a/);
}

test.each([
  { name: "without-memory", mode: "filesystem", request: {} },
  { name: "booted", mode: "full", request: { boot: true } },
])("a resume that boots is refused, and the sandbox stays paused: $name", async (resume) => {
  const { name, mode, request } = resume;
  await operate(daemon, `sandbox run web --name ${name}`);
  await succeed(name, "echo kept >/note");
  expect((await admin(0, "POST", `/v1/sandboxes/${name}/pause`, { mode })).status).toBe(200);
  await expectRefusal(`/v1/sandboxes/${name}/resume`, request);
  expect(await get(name)).toMatchObject({ status: "PAUSED" });
});

test("a start that is too large for its template's machine is refused", async () => {
  await expectRefusal("/v1/sandboxes", { template_id: "web", max_memory: "8Gi" });
});

test("a start with more volumes than its template's machine has drives is refused", async () => {
  const volumes = Array.from({ length: DEFAULT_DRIVES + 1 }, (_, index) => ({
    name: `data-${index}`,
    path: `/data-${index}`,
  }));
  for (const { name } of volumes) await operate(daemon, `volume create ${name}`);
  await expectRefusal("/v1/sandboxes", { template_id: "web", volumes });
});

// This test comes last, because the node has the base snapshot afterwards.
test("the refused sandboxes resume with their files when there is space", async () => {
  for (const name of ["without-memory", "booted"]) {
    await operate(daemon, `sandbox resume ${name}`);
    expect(await succeed(name, "cat /note")).toBe("kept\n");
  }
});

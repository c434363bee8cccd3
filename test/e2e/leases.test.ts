/** Leases give a stopped sandbox a guest in which its command does not run. */
import { text } from "node:stream/consumers";
import { expect, it } from "vitest";
import { takeLease } from "../../src/client/api/lease.ts";
import { findMainEnd } from "../../src/domain/index.ts";
import { waitFor } from "../support/daemon.ts";
import {
  api,
  create,
  createContainer,
  createVolume,
  expectFileSystem,
  inspect,
  listTemporaryGuests,
  start,
  stop,
  useSharedVolumes,
} from "./setup/shared-volumes.ts";
import { a, sh } from "./setup/volume-pair.ts";

useSharedVolumes();

const untilStopped = (id: string) =>
  waitFor(`${id} to stop`, async () => (await inspect(id)).status === "STOPPED");

async function withLease<T>(id: string, work: () => Promise<T>): Promise<T> {
  const release = await takeLease(api(), id);
  return work().finally(release);
}

async function createStopped(id: string): Promise<void> {
  await createVolume(id);
  await createContainer(id, id);
  await start(id);
  await stop(id);
}

it("keeps the guest until the last lease ends, and keeps the command's exit code", async () => {
  await createVolume("job");
  await createContainer("job", "job", {
    restart: "on-failure",
    main: { command: ["sh", "-c", "echo ran >> /data/log"] },
  });
  await start("job");
  await untilStopped("job");
  const [endFirst, endSecond] = await Promise.all([
    takeLease(api(), "job"),
    takeLease(api(), "job"),
  ]);
  await endFirst();
  expect(await sh("job", "cat /data/log")).toBe("ran\n");
  await endSecond();
  const after = await inspect("job");
  expect(after).toMatchObject({ status: "STOPPED", stop_requested: true });
  expect(findMainEnd(after)).toMatchObject({ exit_code: 0 });
});

it("leaves the guest to a command that starts during the lease", async () => {
  await createStopped("again");
  await withLease("again", () => start("again"));
  expect(await sh("again", "pidof sleep")).toMatch(/^\d+/);
});

it("leaves the guest to another main command that starts during the lease", async () => {
  await createStopped("other");
  await withLease("other", async () => {
    const output = await api().stream("POST /v1/sandboxes/{id}/processes", {
      params: { id: "other" },
      body: { command: ["sh", "-c", "sleep 600"], main: true },
    });
    output.destroy();
  });
  expect(await sh("other", "pidof sleep")).toMatch(/^\d+/);
});

it("stops the guest when its client or its daemon is gone", async () => {
  await createStopped("left");
  const client = api();
  await takeLease(client, "left");
  client.close();
  await untilStopped("left");
  await takeLease(api(), "left");
  await a.kill();
  await a.start();
  await untilStopped("left");
});

it("reads a stopped sandbox's volume as the sandbox with the disk sees that volume", async () => {
  await createStopped("idle");
  const read = async () =>
    text(
      await api().stream("GET /v1/sandboxes/{id}/files", {
        params: { id: "idle" },
        query: { path: "/data/note" },
        silenceMs: 0,
      }),
    );
  await expect(read()).rejects.toMatchObject({ code: "file_not_found" });
  await create("busy", { mounts: [{ name: "idle", path: "/data" }] });
  await expectFileSystem("busy", "ext4");
  await sh("busy", "echo unsynced > /data/note");
  expect(await Promise.all([read(), read()])).toEqual(["unsynced\n", "unsynced\n"]);
  await untilStopped("idle");
});

it("ends the leases of the page's requests, which have no connection", async () => {
  await createStopped("paged");
  await withLease("paged", () => sh("paged", "seq 200000 > /data/long"));
  for (const route of ["view", "download"]) {
    const response = await fetch(`${a.url}/ui/sandboxes/paged/files/${route}?path=/data/long`);
    expect(await response.text()).toContain("1\n2\n3\n");
    await untilStopped("paged");
  }
});

it("deletes the guest of an image with its last lease", async () => {
  expect(await create("reader", { purpose: "image" })).toMatchObject({
    network: { allow_internet_access: false },
  });
  expect(await withLease("reader", () => sh("reader", "echo here"))).toBe("here\n");
  expect(await listTemporaryGuests()).toEqual([]);
});

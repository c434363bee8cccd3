/** Opens the data folder of a node of b0686d1 with the present daemon, at another path. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { guestDaemon, skipTrial } from "../support/guest-daemon.ts";
import { TestGuestDir, type GuestVersions } from "../support/guest-versions.ts";
import { filesBelow, projectOnto, releasedLists, unpackReleased } from "../support/released.ts";

let dir = "";
let daemon: TestDaemon;
let then: Record<string, Row[]>;
let files: string[];

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-released-"));
  await unpackReleased("b0686d1", "alone", dir);
  then = releasedLists("b0686d1", "alone");
  // An upgrade of the program leaves the guest's kernel and init as they were installed.
  const guest = new TestGuestDir(join(dir, "guest"));
  const [replica] = then["snapshots"]![0]!["replicas"] as (Row & GuestVersions)[];
  const { guest_image_version, agent_version, kernel_version } = replica!;
  guest.set({ guest_image_version, agent_version, kernel_version });
  const flags = ["--node-id", "alone", "--guest-dir", guest.dir, "--orphan-grace", "1s"];
  // The guests' memory was saved under emulation, so KVM cannot run it.
  flags.push("--accelerator", "emulation");
  const dataDir = join(dir, "alone");
  files = filesBelow(dataDir);
  daemon = await guestDaemon(flags, { dataDir });
  await skipTrial(dataDir, guest.dir);
  await daemon.start();
});

afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

it("still has every record and file unchanged, also after a garbage collection", async () => {
  const expectAll = async () => {
    for (const [kind, items] of Object.entries(then)) {
      expect(projectOnto(items, await daemon.items(`/v1/${kind}`))).toEqual(items);
    }
  };
  await expectAll();
  expect((await daemon.request("POST", "/v1/gc")).status).toBe(200);
  expect((await daemon.request("POST", "/v1/compat/rescan", { all_nodes: true })).status).toBe(200);
  await expectAll();
  expect(filesBelow(daemon.dataDir)).toEqual(expect.arrayContaining(files));
});

it("starts a sandbox from an old snapshot, with its memory", async () => {
  const template_id = then["snapshots"]![0]!["snapshot_id"];
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", { template_id });
  expect([status, body["status"]]).toEqual([201, "RUNNING"]);
  expect(await fetchSandbox(body, "/cgi-bin/note")).toBe("kept\n");
  const id = String(body["sandbox_id"]);
  expect((await daemon.request("POST", "/v1/volumes", { name: "data" })).status).toBe(201);
  const volumes = [{ name: "data", path: "/data" }];
  const without = await daemon.request("POST", "/v1/sandboxes", { template_id, volumes });
  expect(without).toMatchObject({ status: 409, body: { code: "template_stale_needs_redo" } });
  expect(without.body["detail"]).toMatch(/made without drives for volumes: .*tpl redo/);
  const path = `/v1/sandboxes/${id}/processes`;
  const refused = await daemon.request("POST", path, { command: ["true"] });
  expect(refused.status).toBe(501);
  expect(refused.body["detail"]).toMatch(
    /has agent 1\.1\.0.*make its template again \(`tpl redo`\)/,
  );
});

/** Requests to the node `a` of the volume pair, for sandboxes with `mounts`. */
import { join } from "node:path";
import { afterEach, expect } from "vitest";
import { createClient } from "../../../src/client/api/client.ts";
import type { BodyOf } from "../../../src/client/api/route-types.ts";
import { SOCKET_NAME } from "../../../src/system/data-folder.ts";
import { waitFor } from "../../support/daemon.ts";
import { a, cli, sh, useVolumePair } from "./volume-pair.ts";

type Start = Partial<BodyOf<"POST /v1/sandboxes">>;

export const api = () =>
  createClient({
    origin: "http://localhost",
    socketPath: join(a.dataDir, SOCKET_NAME),
    name: "a",
    dataDir: a.dataDir,
  });

const listSandboxes = async () =>
  (await api().call("GET /v1/sandboxes", { query: { cluster: true } })).items;

export const listTemporaryGuests = async () =>
  (await listSandboxes()).filter(({ purpose }) => purpose !== undefined);

/** Registers this setup's hooks. After each test, no temporary guest may be left. */
export function useSharedVolumes(): void {
  useVolumePair();
  afterEach(async () => {
    for (const { sandbox_id, purpose } of await listSandboxes())
      if (purpose === undefined) await cli("sandbox", "delete", sandbox_id);
    await waitFor("the end of temporary guests", async () => (await listSandboxes()).length === 0);
  });
}

export const createVolume = (name: string) => cli("volume", "create", name, "--size", "32MiB");

export const create = (id: string, body: Start) =>
  api().call("POST /v1/sandboxes", {
    body: { template_id: "web", sandbox_id: id, ...body },
    silenceMs: 0,
  });

/** A container with the volume at /data, whose command is pending. */
export const createContainer = (id: string, name: string, more: Start = {}) =>
  create(id, {
    idle: true,
    main: { command: ["sleep", "9999"] },
    mounts: [{ name, path: "/data" }],
    ...more,
  });

export const start = (id: string) =>
  api().call("POST /v1/sandboxes/{id}/start", { params: { id }, body: {}, silenceMs: 0 });

export const stop = (id: string) =>
  api().call("POST /v1/sandboxes/{id}/stop", {
    params: { id },
    body: { grace_s: 0 },
    silenceMs: 0,
  });

export const inspect = (id: string) => api().call("GET /v1/sandboxes/{id}", { params: { id } });

export const readFileSystem = async (id: string) =>
  (await sh(id, `awk '$2 == "/data" { print $3 }' /proc/mounts`)).trim();

export async function expectFileSystem(id: string, type: "ext4" | "fuse"): Promise<void> {
  expect(await readFileSystem(id)).toBe(type);
}

/** A daemon with a warm pool, whose guests may reach a server on the host's loopback. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { assembleDemoImage } from "../../../scripts/lib/demo-image.mjs";
import { afterAll, beforeAll, expect } from "vitest";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { sharedFolder } from "../../support/shared.ts";

export let daemon: TestDaemon;
export let template_id: string;
let image: string;
export let port: number;
export const CONTENT = randomBytes(4_000_000);
const server = createServer((_request, response) => response.end(CONTENT));

/** Registers this setup's hooks in the calling test file. */
export function useWarmNode(): void {
  beforeAll(async () => {
    await once(server.listen(0, "127.0.0.1"), "listening");
    ({ port } = server.address() as AddressInfo);
    ({ daemon, templateId: template_id } = await startWebDaemon([
      "--sandbox-pool-size",
      "auto",
      "--guest-network-allow",
      `127.0.0.1:${port}`,
    ]));
    const layout = await sharedFolder("demo-image", async (dir) => {
      await assembleDemoImage(dir);
    });
    image = `oci:${layout}:demo`;
  });
  afterAll(async () => {
    server.close();
    await daemon.remove();
  });
}

/** The pids of the warm VMs of a template, or of the base. */
export const waiting = async (name = template_id) =>
  (await processesBelow(join(daemon.dataDir, "sandboxes/.waiting"))).filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`=templatecenter-${name}\0`);
    } catch {
      return false;
    }
  });

/** Runs the image, and checks that its sandbox has a VM that was ready before. */
export async function runImage(name: string, ...flags: string[]): Promise<Row> {
  // A VM is ready when it has given up its scratch disk.
  const isReady = (pid: number) => readdirSync(`/proc/${pid}/cwd/disk/overlays`).length === 0;
  const before = await waitFor(
    "a ready VM",
    async () => {
      const pids = await waiting("base");
      return pids.some(isReady) && pids;
    },
    180_000,
  );
  const done = await daemon.cli(["run", "-d", "--name", name, ...flags, image]);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  const started = await daemon.get(`/v1/sandboxes/${name}`);
  expect(before).toContain(started["pid"]);
  return started;
}

export const shell = (name: string, script: string) =>
  sandbox("exec", name, "--", "sh", "-c", script);

export async function sandbox(...args: string[]): Promise<string> {
  const done = await daemon.cli(["sandbox", ...args]);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
}

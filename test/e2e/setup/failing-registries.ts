/** An image in a registry that can be slowed down, and in a registry that needs a login. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { assembleOciLayout } from "../../../scripts/lib/oci-layout.mjs";
import { startLayoutRegistry, type LayoutRegistry } from "../../support/layout-registry.ts";
import { startDockerRegistry, type DockerRegistry } from "../../support/registry.ts";

export let dir: string;
export let slow: LayoutRegistry;
export let locked: DockerRegistry;

export const request = (reference: string, more = {}) => ({
  source_image_ref: reference,
  writable_layer_size: "64Mi",
  ...more,
});
export const demo = () => `${slow.host}/demo:demo`;

/** Registers this setup's hooks in the calling test file. */
export function useFailingRegistries(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-failed-"));
    const file = { path: "data", type: "file" as const, content: randomBytes(600_000) };
    await assembleOciLayout(join(dir, "good"), { layers: [{ entries: [file] }], tag: "demo" });
    slow = await startLayoutRegistry(join(dir, "good"));
    locked = await startDockerRegistry({ username: "user", password: "right" });
    await locked.push(`oci:${join(dir, "good")}:demo`, "demo:demo");
  });

  afterAll(async () => {
    await locked.stop();
    await slow.stop();
    await rm(dir, { recursive: true, force: true });
  });
}

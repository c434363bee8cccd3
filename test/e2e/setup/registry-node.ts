/** A daemon with real guests and no templates, and a registry with the demo image. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { assembleDemoImage } from "../../../scripts/lib/demo-image.mjs";
import { TestDaemon, type Row } from "../../support/daemon.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";
import { startDockerRegistry, type DockerRegistry } from "../../support/registry.ts";

let dir: string;
let registry: DockerRegistry;
export let daemon: TestDaemon;

export const request = (more: Row = {}): Row => ({
  source_image_ref: `${registry.host}/demo:one`,
  writable_layer_size: "64Mi",
  exposed_ports: [8080],
  container_overrides: {
    resources: { cpu: "1000m", mem: "128Mi" },
    probe: { port: 8080, path: "/health" },
  },
  ...more,
});

/** Registers this setup's hooks in the calling test file. */
export function useRegistryNode(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-main-"));
    const { reference } = await assembleDemoImage(join(dir, "image"));
    registry = await startDockerRegistry();
    await registry.push(reference, "demo:one");
    daemon = await guestDaemon();
    await daemon.start();
  });

  afterAll(async () => {
    await daemon.remove();
    await registry.stop();
    await rm(dir, { recursive: true, force: true });
  });
}

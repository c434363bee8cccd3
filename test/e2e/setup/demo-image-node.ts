/** A daemon without guests, and the demo image in the folder `image` of `dir`. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { assembleDemoImage } from "../../../scripts/lib/demo-image.mjs";
import { TestDaemon } from "../../support/daemon.ts";

export let dir = "";
export let daemon: TestDaemon;

/** Registers this setup's hooks in the calling test file. */
export function useDemoImageNode(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-scripts-"));
    await assembleDemoImage(join(dir, "image"));
    daemon = await TestDaemon.make("rootfs", ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
    await daemon.start();
  });
  afterAll(async () => {
    await daemon.remove();
    await rm(dir, { recursive: true, force: true });
  });
}

/** A daemon with real guests, a base image, and a context folder for `tpl build`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { makeBaseImage } from "../../support/base-images.ts";
import type { TestDaemon } from "../../support/daemon.ts";
import { writeFiles } from "../../support/dockerfiles.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";
import { guestAssets } from "../../support/guest.ts";

export let dir: string;
export let base: string;
export let daemon: TestDaemon;

/** Registers this setup's hooks in the calling test file. */
export function useDockerfileNode(): void {
  beforeAll(async () => {
    await guestAssets();
    dir = mkdtempSync(join(tmpdir(), "tc-dockerfile-"));
    base = await makeBaseImage(dir, "busybox", { config: { Env: ["PATH=/bin", "STATUS=status"] } });
    daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
    await daemon.start();
  });
  afterAll(async () => {
    await daemon.remove();
    rmSync(dir, { recursive: true, force: true });
  });
}

export const write = (files: Record<string, string>) => writeFiles(join(dir, "context"), files);

export const SMALL = ["--memory", "128", "--writable-layer-size", "64m"];
export const build = (...flags: string[]) =>
  daemon.cli(["tpl", "build", join(dir, "context"), ...SMALL, ...flags]);

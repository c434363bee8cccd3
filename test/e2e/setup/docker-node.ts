/** A daemon with real guests, and a `docker-api` for a project's user. */
import { afterAll, beforeAll } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import type { DockerUser } from "../../support/docker.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";

export let daemon: TestDaemon;

/** Registers this setup's hooks in the calling test file. */
export function useDockerNode(user: DockerUser): void {
  beforeAll(async () => {
    ({ daemon } = await startWebDaemon());
    await user.open(daemon);
  });
  afterAll(async () => {
    await user.close();
    await daemon.remove();
  });
}

/** Two nodes, of which `a` runs real sandboxes with volumes. */
import { afterAll, beforeAll, expect } from "vitest";
import { buildExecutable } from "../../support/build.ts";
import { runCli, type TestDaemon } from "../../support/daemon.ts";
import { startMember, startWebDaemon } from "../../support/guest-daemon.ts";

let main: string;
export let a: TestDaemon;
export let b: TestDaemon;

/** Registers this setup's hooks in the calling test file. */
export function useVolumePair(): void {
  beforeAll(async () => {
    main = await buildExecutable();
    a = (await startWebDaemon()).daemon;
    b = await startMember(a, "b");
  });
  afterAll(async () => {
    await Promise.all([a, b].map((daemon) => daemon.remove()));
  });
}

export const tryCli = (daemon: TestDaemon, ...args: string[]) =>
  runCli(main, ["--data-dir", daemon.dataDir, ...args]);
export const cli = async (...args: string[]) => {
  const done = await tryCli(a, ...args);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
};
export const run = (id: string, ...volumes: string[]) =>
  tryCli(a, "sandbox", "run", "web", "--id", id, ...volumes.flatMap((one) => ["--volume", one]));
export const sh = (id: string, line: string) => cli("sandbox", "exec", id, "--", "sh", "-c", line);

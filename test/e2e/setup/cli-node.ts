/** A daemon with real guests, and its command line as a process that tests can signal. */
import { afterAll, beforeAll } from "vitest";
import { buildExecutable } from "../../support/build.ts";
import { startCli } from "../../support/cli-process.ts";
import type { TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";

export let daemon: TestDaemon;
export let main = "";

/** Registers this setup's hooks in the calling test file. */
export function useCliNode(): void {
  beforeAll(async () => {
    main = await buildExecutable();
    ({ daemon } = await startWebDaemon());
  });
  afterAll(async () => {
    await daemon.remove();
  });
}

/** @param line split at spaces; `last` are further words as they are */
export const start = (line: string, last: string[] = [], options = {}) =>
  startCli(main, ["--data-dir", daemon.dataDir, ...line.split(" "), ...last], options);
export const cli = (line: string, ...last: string[]) => start(line, last).ended;
export const stdout = async (line: string, ...last: string[]) => (await cli(line, ...last)).stdout;
export const isGone = async (name: string) =>
  (await daemon.request("GET", `/v1/sandboxes/${name}`)).status === 404;

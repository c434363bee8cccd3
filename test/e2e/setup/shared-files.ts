/** Three containers with a volume at /v, whose disk `one` has, and a host folder at /w. */
import { copyFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { type TestDaemon, waitFor } from "../../support/daemon.ts";
import { DockerUser } from "../../support/docker.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";
import { freePort } from "../../support/registry.ts";
import { scaled } from "../../support/time-scale.ts";
import { loadServicesImage } from "./services-image.ts";

export let user: DockerUser;
export let daemon: TestDaemon;
export let hostFolder: string;
let programCount = 0;

export const sh = async (container: string, line: string): Promise<string> =>
  (await user.docker(`exec ${container} sh -c`, line)).trim();

/** Runs the steps of `fixtures/file-probe.c`. */
export const probe = (container: string, steps: string) => sh(container, `/probe ${steps}`);

/** Starts a program that outlives `docker-api`. The function sends it a line, and reads a line. */
export async function startProgram(container: string, command = "/probe stay") {
  const pipe = `/tmp/program${++programCount}`;
  await sh(container, `mkfifo ${pipe}.in ${pipe}.out`);
  await user.docker(
    `exec -d ${container} sh -c`,
    `exec ${command} <>${pipe}.in 1<>${pipe}.out 2>&1`,
  );
  // The output is opened first, because a pipe loses its content when the program ends.
  return (line: string) => sh(container, `exec <${pipe}.out; echo "${line}" >${pipe}.in; head -n1`);
}

export async function restartDaemon(): Promise<void> {
  await daemon.kill();
  await daemon.start();
  await waitFor("the daemon", async () => (await user.attempt("exec two true")).exitCode === 0);
}

/** Registers this setup's hooks in the calling test file. */
export function useSharedFiles(): void {
  beforeAll(async () => {
    user = new DockerUser();
    mkdirSync((hostFolder = join(user.dir, "shared")));
    copyFileSync(new URL("../../fixtures/file-probe.c", import.meta.url), `${hostFolder}/probe.c`);

    // docker-api must find the daemon again after a restart.
    daemon = await guestDaemon(["--listen", `127.0.0.1:${await freePort()}`]);
    await daemon.start();
    await user.open(daemon);
    await loadServicesImage(user);
    for (const name of ["one", "two", "three"]) {
      const mounts = `-v data:/v -v ${hostFolder}:/w --tmpfs /v/outer/masked`;
      await user.docker(`run -d --name ${name} ${mounts} services sleep 9999`);
      await sh(name, "tcc -o /probe /w/probe.c");
    }
  }, scaled(900_000));
  afterAll(async () => {
    await user.attempt("rm -f three two one");
    await user.close();
    await daemon.remove();
  });
}

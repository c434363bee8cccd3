/** A node with real guests, and a project's user who has the private network `shop`. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll } from "vitest";
import { waitFor, type TestDaemon } from "../../support/daemon.ts";
import { BOX, DockerUser } from "../../support/docker.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { freePort } from "../../support/registry.ts";

export const RUN = "run -d --cpus 1 -m 160m";
export let daemon: TestDaemon;
export let user: DockerUser;
let dir: string;
export let own: DockerUser["own"];
export let docker: DockerUser["docker"];

export const sh = (name: string, script: string) => own(`exec ${name} sh -c`, script);
export const shows = (name: string, script: string, text: string) =>
  waitFor(
    `${text} in ${name}`,
    async () => (await sh(name, `${script} 2>&1; true`)).includes(text),
    90_000,
  );
export const refusal = async (line: string) => (await (await user.start(line)).ended).stderr;

export function makeFolder(name: string): string {
  mkdirSync(join(dir, name, "sub"), { recursive: true });
  writeFileSync(join(dir, name, "note"), "one");
  return join(dir, name);
}

/** Registers this setup's hooks in the calling test file. */
export function usePrivateNetwork(): void {
  beforeAll(async () => {
    user = new DockerUser();
    ({ dir, own, docker } = user);
    ({ daemon } = await startWebDaemon(["--listen", `127.0.0.1:${await freePort()}`]));
    await user.open(daemon);
    await own("network create shop --subnet 10.99.0.0/24");
  });
  afterAll(async () => {
    // This also ends the processes that serve folders.
    await own("rm -f none", ...(await own("ps -aq")).split("\n").filter(Boolean));
    await waitFor(
      "the folders' processes",
      async () =>
        (await execa("pgrep", ["-f", `sandbox mount .*${dir}`], { reject: false })).failed,
    );
    await user.close();
    await daemon.remove();
  });
}

/** Starts the member `site`, which serves a folder of the host. */
export const startSite = (folder: string) =>
  own(
    `${RUN} --name site --network shop --network-alias www -v ${folder}:/site:ro ${BOX} httpd -f -h /site`,
  );

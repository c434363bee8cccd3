/** Debian's dockerd, with all its state in the run's folder. */
import { basename, dirname, join } from "node:path";
import { removeCgroup, spawnDockerd } from "../../scripts/lib/dockerd.mjs";
import { CURRENT_RUNC } from "../../scripts/lib/tools.mjs";
import { Engine } from "./engine.ts";

export class Dockerd extends Engine {
  readonly #cgroup = basename(dirname(this.dir));

  async start(logDir: string): Promise<void> {
    const logPath = join(logDir, "dockerd.log");
    spawnDockerd({
      dir: this.dir,
      socket: this.socket,
      cgroup: this.#cgroup,
      logPath,
      // Debian 12's runc ignores the `mode` of a tmpfs whose mount point exists.
      preferredDirs: [join(CURRENT_RUNC.dir, "bin")],
    });
    this.defineOwnCommand(["docker"]);
    await this.awaitSocket();
    await this.loadImage();
  }

  async close(): Promise<void> {
    await this.attempt("docker ps -aq | xargs -r docker rm -f");
    removeCgroup(this.#cgroup);
  }
}

/** Debian's dockerd, with all its state in the run's folder. */
import { basename, dirname, join } from "node:path";
import { removeCgroup, spawnDockerd } from "../../scripts/lib/dockerd.mjs";
import { Engine } from "./engine.ts";

export class Dockerd extends Engine {
  readonly #cgroup = basename(dirname(this.dir));

  async start(logDir: string): Promise<void> {
    const logPath = join(logDir, "dockerd.log");
    spawnDockerd({ dir: this.dir, socket: this.socket, cgroup: this.#cgroup, logPath });
    await this.awaitSocket();
    await this.loadImage();
  }

  async close(): Promise<void> {
    await this.attempt("docker ps -aq | xargs -r docker rm -f");
    removeCgroup(this.#cgroup);
  }
}

/** One node and its docker-api. */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { buildExecutable } from "../support/build.ts";
import { type CliProcess, startCli } from "../support/cli-process.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { Engine } from "./engine.ts";

export class Product extends Engine {
  readonly #dataDir = join(this.dir, "data");
  #daemon: TestDaemon | undefined;
  #api: CliProcess | undefined;
  #logDir = "";

  async start(logDir: string): Promise<void> {
    this.#logDir = logDir;
    const flags = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
    this.#daemon = await guestDaemon(flags, { dataDir: this.#dataDir });
    await this.#daemon.start();
    this.defineOwnCommand([process.execPath, await buildExecutable(), "--data-dir", this.#dataDir]);
    await this.restartApi("SIGTERM");
    await this.loadImage();
  }

  /** Starts the product's own command line, which needs no docker-api. */
  startCli = async (...args: string[]): Promise<CliProcess> =>
    startCli(await buildExecutable(), ["--data-dir", this.#dataDir, ...args], {
      env: { XDG_STATE_HOME: this.dir },
    });

  async stopApi(signal: NodeJS.Signals): Promise<void> {
    this.#api?.child.kill(signal);
    await this.#api?.ended;
  }

  async restartApi(signal: NodeJS.Signals): Promise<void> {
    await this.stopApi(signal);
    this.#api = await this.startCli(
      "docker-api",
      "--cpus=1",
      "--memory=160m",
      "--socket",
      this.socket,
    );
    this.#api.child.stderr.on("data", (text: string) =>
      appendFileSync(join(this.#logDir, "docker-api.log"), text),
    );
    await this.#api.shows("export DOCKER_HOST=");
  }

  async close(): Promise<void> {
    this.#api?.child.kill("SIGKILL");
    await this.#daemon?.killAll();
    if (this.#daemon) appendFileSync(join(this.#logDir, "daemon.log"), this.#daemon.output);
  }
}

/** Docker's clients on the socket of one engine, with a working folder for binds. */
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { Agent, request } from "undici";
import { CURRENT_DOCKER } from "../../scripts/lib/tools.mjs";
import { waitFor } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { Finding } from "./finding.ts";

const CLIENTS = join(CURRENT_DOCKER.dir, "bin");
const COMMAND_LIMIT_S = Math.round(scaled(120_000) / 1_000);
const REMOVE_ALL = `docker ps -aq | xargs -r docker rm -fv && docker volume prune -af &&
  docker network prune -f && curl -s $REGISTRY/reset &&
  for name in saved mine $REGISTRY/app; do docker images -q $name | sort -u | xargs -r docker rmi -f || exit; done`;

export class Engine {
  readonly dir: string;
  readonly workDir: string;
  readonly socket: string;
  readonly #env: Record<string, string>;
  readonly #agent: Agent;

  /** @param root has the files of `writeImage` */
  constructor(root: string, name: string) {
    this.dir = join(root, name);
    this.workDir = join(this.dir, "work");
    this.socket = join(this.dir, "docker.sock");
    this.#agent = new Agent({ connect: { socketPath: this.socket }, pipelining: 0 });
    this.#env = {
      PATH: `${root}:${this.dir}/bin:${CLIENTS}:/usr/bin:/bin`,
      HOME: this.dir,
      DOCKER_HOST: `unix://${this.socket}`,
      DOCKER_CONFIG: this.dir,
      DOCKER_BUILDKIT: "0",
      COMPOSE_PROJECT_NAME: "p",
    };
    mkdirSync(this.workDir, { recursive: true });
    mkdirSync(join(this.dir, "cli-plugins"));
    symlinkSync(join(CLIENTS, "docker-compose"), join(this.dir, "cli-plugins/docker-compose"));
  }

  /** Defines the command `own`, with which steps compare the product's command line with docker's. */
  protected defineOwnCommand(words: readonly string[]): void {
    mkdirSync(join(this.dir, "bin"));
    const script = `#!/bin/sh\nexec ${words.map((word) => `'${word}'`).join(" ")} "$@"\n`;
    writeFileSync(join(this.dir, "bin/own"), script, { mode: 0o755 });
  }

  setRegistry(host: string): void {
    this.#env["REGISTRY"] = host;
  }

  /** Runs a line of the shell. `timeout` also ends the shell's children. */
  attempt = (line: string) =>
    execa(
      "timeout",
      ["-v", "-sKILL", String(COMMAND_LIMIT_S), "bash", "-o", "pipefail", "-c", line],
      {
        cwd: this.workDir,
        env: this.#env,
        extendEnv: false,
        stdin: "ignore",
        reject: false,
      },
    );

  async run(line: string): Promise<string> {
    const { failed, stdout, stderr } = await this.attempt(line);
    if (failed) throw new Finding(`"${line}" has failed in ${this.workDir}:\n${stdout}\n${stderr}`);
    return stdout;
  }

  async get<Body>(path: string): Promise<Body> {
    const { statusCode, body } = await request(`http://localhost${path}`, {
      dispatcher: this.#agent,
    });
    if (statusCode === 200) return (await body.json()) as Body;
    throw new Finding(`GET ${path} on ${this.socket}: ${statusCode} ${await body.text()}`);
  }

  awaitSocket = () => waitFor(this.socket, () => this.get("/version").catch(() => false), 60_000);

  loadImage = () => this.run("docker load -i ../../box.tar");

  /** Removes all that a sequence can create. */
  async clear(): Promise<void> {
    await this.run(REMOVE_ALL);
    rmSync(this.workDir, { recursive: true });
    mkdirSync(this.workDir);
  }
}

/** A `docker-api` for a project's user, with an image and docker's own clients. */
import { createHash } from "node:crypto";
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { expect } from "vitest";
import { CURRENT_DOCKER } from "../../scripts/lib/tools.mjs";
import { buildExecutable } from "./build.ts";
import { startCli, type CliProcess } from "./cli-process.ts";
import type { Row, TestDaemon } from "./daemon.ts";
import { cli } from "./web-cluster.ts";
import { scaled } from "./time-scale.ts";

export const BOX = "example.test/team/box:V1";

/** Writes busybox to `box.tar` as `docker save` would. */
export async function writeArchive(dir: string): Promise<void> {
  for (const name of ["bin", "data"]) mkdirSync(join(dir, "root", name), { recursive: true });
  copyFileSync("/bin/busybox", join(dir, "root/bin/busybox"));
  for (const name of ["sh", "sleep", "cat", "stat", "httpd"])
    symlinkSync("busybox", join(dir, "root/bin", name));
  writeFileSync(join(dir, "root/data/index.html"), "from the image\n");
  await execa("tar", ["-cf", "layer.tar", "-C", "root", "."], { cwd: dir });
  const diff_ids = [
    `sha256:${createHash("sha256")
      .update(readFileSync(join(dir, "layer.tar")))
      .digest("hex")}`,
  ];
  writeFileSync(
    join(dir, "image.json"),
    JSON.stringify({
      architecture: "amd64",
      os: "linux",
      config: { Cmd: ["sleep", "600"] },
      rootfs: { type: "layers", diff_ids },
    }),
  );
  writeFileSync(
    join(dir, "manifest.json"),
    JSON.stringify([{ Config: "image.json", RepoTags: [BOX], Layers: ["layer.tar"] }]),
  );
  await execa("tar", ["-cf", "box.tar", "manifest.json", "image.json", "layer.tar"], { cwd: dir });
}

/** The folder with the current docker, compose and Python SDK: the need `current-docker`. */
export const CURRENT_CLIENTS = join(CURRENT_DOCKER.dir, "bin");

export class DockerUser {
  readonly dir = mkdtempSync(join(tmpdir(), "tc-docker-"));
  readonly socket = join(this.dir, "docker.sock");
  readonly env = {
    DOCKER_HOST: `unix://${this.socket}`,
    DOCKER_BUILDKIT: "0",
    DOCKER_CONFIG: this.dir,
    XDG_STATE_HOME: this.dir,
  };
  program = "docker";
  token = "";
  #url = "";
  #api: CliProcess | undefined;

  /** Selects the current docker with its compose: the need `current-docker`. */
  useCompose(): void {
    this.program = join(CURRENT_CLIENTS, "docker");
    const plugins = join(this.dir, "cli-plugins");
    mkdirSync(plugins);
    symlinkSync(join(CURRENT_CLIENTS, "docker-compose"), join(plugins, "docker-compose"));
  }

  /** Creates the project, and loads `BOX`. */
  async open(daemon: TestDaemon, project = "acme"): Promise<void> {
    await cli(daemon, `project create ${project}`);
    this.#url = daemon.url;
    this.token = String(
      (
        JSON.parse(
          await cli(daemon, `token create --role write --project ${project} --json`),
        ) as Row
      )["token"],
    );
    await Promise.all([this.startApi(), writeArchive(this.dir)]);
    expect(await this.docker("load -i box.tar")).toBe(`Loaded image: ${BOX}`);
  }

  /** Starts this product's command line. */
  start = async (line: string, ...last: string[]): Promise<CliProcess> =>
    startCli(
      await buildExecutable(),
      ["--server", this.#url, "--token", this.token, ...line.split(" "), ...last],
      { env: this.env },
    );

  own = async (line: string, ...last: string[]): Promise<string> => {
    const { code, stdout, stderr } = await (await this.start(line, ...last)).ended;
    expect(code, `${line}: ${stderr}`).toBe(0);
    return stdout;
  };

  /** Sends a request to /v1 that must succeed. */
  async call(method: string, path: string, body?: object): Promise<Row> {
    const headers = { authorization: `Bearer ${this.token}`, "content-type": "application/json" };
    const response = await fetch(`${this.#url}/v1${path}`, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    const text = await response.text();
    expect(response.ok, text).toBe(true);
    return JSON.parse(text) as Row;
  }

  async startApi(...options: string[]): Promise<void> {
    this.#api = await this.start(
      "docker-api --cpus 1 --memory 160m --socket",
      this.socket,
      ...options,
    );
    await this.#api.shows("export DOCKER_HOST=");
  }

  /** Connects to a daemon that has restarted, and may have another port. */
  async follow(daemon: Pick<TestDaemon, "url">): Promise<void> {
    this.#url = daemon.url;
    await this.killApi();
    await this.startApi();
  }

  async killApi(): Promise<void> {
    this.#api?.child.kill("SIGKILL");
    await this.#api?.ended;
  }

  attempt = (line: string, last: string[] = [], input = "") =>
    execa(this.program, [...line.split(" "), ...last], {
      env: this.env,
      cwd: this.dir,
      input,
      reject: false,
      timeout: scaled(400_000),
    });

  docker = async (line: string, ...last: string[]): Promise<string> => {
    const { exitCode, stdout, stderr } = await this.attempt(line, last);
    expect(exitCode, `${line}: ${stderr}${stdout.slice(-1_000)}`).toBe(0);
    return stdout;
  };

  expectFailure = async (line: string, exitCode: number, text: string): Promise<void> => {
    const result = await this.attempt(line);
    expect(result.stdout + result.stderr).toContain(text);
    expect(result.exitCode).toBe(exitCode);
  };

  /** Removes docker's containers, volumes and networks, and keeps the images. */
  removeAll = async (): Promise<void> => {
    const ids = await this.docker("ps -aq");
    if (ids !== "") await this.docker("rm -f", ...ids.split("\n"));
    await this.docker("volume prune -f --filter all=true");
    await this.docker("network prune -f");
  };

  async close(): Promise<void> {
    await this.killApi();
    rmSync(this.dir, { recursive: true });
  }
}

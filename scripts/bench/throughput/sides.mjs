// Starts the two nodes that are compared: this build's, and the release's.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { assembleDemoImage } from "../../lib/demo-image.mjs";
import { makeDemoTemplate, startDaemon } from "../daemon-process.mjs";
import { prepareRelease } from "../release.mjs";

export const RELEASE = "19376bf9";

export class Sides {
  dir = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  #open = [];
  #image;
  #release;

  /** @returns the reference of the demo's image */
  async image() {
    this.#image ??= (await assembleDemoImage(join(this.dir, "image"))).reference;
    return this.#image;
  }

  /** @returns both nodes, ours first. Groups share them until `stop`. */
  async get() {
    if (this.#open.length === 0) {
      await this.start("ours");
      await this.start("release");
    }
    return this.#open;
  }

  /** Like `get`, with docker-api, which has the image `bench`. */
  async getWithDocker() {
    for (const side of await this.get()) if (side.docker === undefined) await this.addDocker(side);
    return this.#open;
  }

  /** Starts a node with the demo's template. @param build "ours" or "release" */
  async start(build, flags = []) {
    if (build === "release") this.#release ??= await prepareRelease(RELEASE);
    const start = build === "release" ? this.#release.start : startDaemon;
    const side = this.add({ daemon: await start(["--log-level", "error", ...flags]) });
    side.templateId = (await makeDemoTemplate(side.daemon, await this.image())).template_id;
    return side;
  }

  /** Makes `stop` end a node that the caller has started. */
  add(side) {
    this.#open.push(side);
    return side;
  }

  async addDocker(side) {
    const dir = mkdtempSync(join(this.dir, "api-"));
    const [socket, archive] = [join(dir, "docker.sock"), join(dir, "image.tar")];
    const { stdout, stderr } = await side.daemon.cli("docker-api", "--socket", socket, "--detach");
    side.apiPid = Number(/kill (\d+)/.exec(stdout + stderr)[1]);
    side.socket = socket;
    side.docker = (...words) => execa("docker", ["-H", `unix://${socket}`, ...words]);
    await execa("skopeo", ["copy", await this.image(), `docker-archive:${archive}:bench:latest`]);
    await side.docker("load", "-i", archive);
  }

  async stop() {
    for (const { daemon, apiPid, hasStandIns } of this.#open.splice(0)) {
      if (apiPid !== undefined) process.kill(apiPid);
      // Stand-ins end with their daemon.
      await (hasStandIns ? daemon.stop() : daemon.deleteSandboxes().finally(daemon.stop));
    }
  }

  close = () => this.stop().finally(() => rmSync(this.dir, { recursive: true, force: true }));
}

/** A test suite that brings two services and a volume up and down with compose, through `docker-api`. */
import assert from "node:assert/strict";
import { createWriteStream } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { CURRENT_DOCKER } from "../../../scripts/lib/tools.mjs";
import { buildExecutable } from "../../support/build.ts";
import { startCli } from "../../support/cli-process.ts";
import type { User, UserDeps } from "./user.ts";

export async function createComposeUser(deps: UserDeps, logPath: string): Promise<User> {
  const { url, token, images, dice, dir } = deps;
  const socket = join(dir, "docker.sock");
  const env = { DOCKER_HOST: `unix://${socket}`, DOCKER_CONFIG: dir, XDG_STATE_HOME: dir };
  const options = ["--cpus", "1", "--memory", "160m", "--socket", socket];
  const args = ["--server", url, "--token", token, "docker-api", ...options];
  const api = startCli(await buildExecutable(), args, { env });
  api.child.stderr.pipe(createWriteStream(logPath));
  await api.shows("export DOCKER_HOST=");
  await mkdir(join(dir, "client"));

  const compose = async (id: string, cancelSignal: AbortSignal, ...words: string[]) => {
    const program = join(CURRENT_DOCKER.dir, "bin/docker-compose");
    const settings = { cwd: dir, env, cancelSignal, input: "" };
    // Without the file, `down` does not know which images were built.
    const project = ["--project-name", id, "--file", "compose.yaml"];
    return (await execa(program, [...project, ...words], settings)).stdout;
  };

  return {
    pid: api.child.pid!,
    async work(id, signal) {
      const { reference: image, check } = await images.push();
      const isBuilt = dice.below(4) === 0;
      await writeFile(join(dir, "client/Dockerfile"), `FROM ${image}\nRUN echo ${id} >/built\n`);
      const serve = `echo ${id} | tee /data/word; exec httpd -f -p 8000 -h /data`;
      const services = {
        web: { image, init: true, command: ["sh", "-c", serve], volumes: ["data:/data"] },
        client: {
          ...(isBuilt ? { build: "client" } : { image }),
          init: true,
          depends_on: ["web"],
        },
      };
      const file = { services, volumes: { data: {} } };
      await writeFile(join(dir, "compose.yaml"), JSON.stringify(file));
      await compose(id, signal, "up", "--detach", "--build");
      const script = [
        check,
        ...(isBuilt ? [`grep -q ${id} /built`] : []),
        // As with dockerd, `up` does not wait until the server listens.
        "until wget -qO- http://web:8000/word; do sleep 1; done",
      ];
      assert.equal(await compose(id, signal, "exec", "client", "sh", "-ec", script.join("\n")), id);
      assert.equal(await compose(id, signal, "logs", "--no-log-prefix", "web"), id);
    },
    async cleanUp(id, signal) {
      // No pull brings a built image back, so a full node keeps that image until it expires.
      await compose(id, signal, "down", "--volumes", "--rmi", "local");
    },
  };
}

// Starts the engines that docker's client drives. Their processes end with the bench's namespaces.
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { removeCgroup, spawnDockerd } from "../../lib/dockerd.mjs";
import { until } from "../local-cluster.mjs";

/** Builds use the classic builder, which needs no plugin. */
function createClient(dir) {
  const env = {
    DOCKER_HOST: `unix://${join(dir, "docker.sock")}`,
    DOCKER_CONFIG: dir,
    DOCKER_BUILDKIT: "0",
  };
  return (...words) => execa("docker", words, { env });
}

/** Puts a docker-api before the daemon. @returns docker's client */
export async function startDockerApi(daemon) {
  const dir = mkdtempSync(join(tmpdir(), "api-"));
  await daemon.cli("docker-api", "--socket", join(dir, "docker.sock"), "--detach");
  return createClient(dir);
}

export async function startDockerd() {
  const dir = mkdtempSync(join(tmpdir(), "dockerd-"));
  const cgroup = `templatecenter-bench-${dir.slice(-6)}`;
  const logPath = join(dir, "log");
  const child = spawnDockerd({ dir, socket: join(dir, "docker.sock"), cgroup, logPath });
  const docker = createClient(dir);
  await until("dockerd", async () => {
    if (child.exitCode !== null) throw new Error((await execa("tail", [logPath])).stdout);
    return docker("version").catch(() => undefined);
  });
  return { docker, dirs: [dir], stop: () => removeCgroup(cgroup) };
}

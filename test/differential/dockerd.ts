/** Debian's dockerd, with all its state in the run's folder. */
import { spawn } from "node:child_process";
import { existsSync, openSync, readdirSync, rmdirSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { unpackDockerd } from "../../scripts/lib/dockerd.mjs";
import { Engine } from "./engine.ts";

const CGROUPS = "/sys/fs/cgroup";
/** A new /run hides the sockets of the host's own dockerd, containerd and systemd. */
const START = `mount -t tmpfs dockerd /run
containerd --config containerd.toml --root "$PWD/containerd" &
exec dockerd --config-file daemon.json --containerd /run/containerd/containerd.sock`;
/** The plugin `opt` would create /opt/containerd. */
const CONTAINERD = `version = 2
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]`;

export class Dockerd extends Engine {
  readonly #cgroup = basename(dirname(this.dir));

  async start(logDir: string): Promise<void> {
    const config = {
      hosts: [`unix://${this.socket}`],
      "data-root": join(this.dir, "data"),
      "cgroup-parent": `/${this.#cgroup}`,
      "exec-opts": ["native.cgroupdriver=cgroupfs"],
      iptables: false,
      // Otherwise containers on the default bridge get public name servers, and wait for them.
      dns: ["127.0.0.1"],
    };
    writeFileSync(join(this.dir, "daemon.json"), JSON.stringify(config));
    writeFileSync(join(this.dir, "containerd.toml"), CONTAINERD);
    const log = openSync(join(logDir, "dockerd.log"), "a");
    spawn("unshare", ["--mount", "sh", "-ec", START], {
      cwd: this.dir,
      env: { PATH: [...unpackDockerd(), "/usr/sbin:/usr/bin:/sbin:/bin"].join(":") },
      stdio: ["ignore", log, log],
      // After Ctrl-C, dockerd must still remove its containers.
      detached: true,
    });
    await this.awaitSocket();
    await this.loadImage();
  }

  /** The processes end with the run's PID namespace, but cgroups would stay. */
  async close(): Promise<void> {
    await this.attempt("docker ps -aq | xargs -r docker rm -f");
    for (const controller of ["", ...readdirSync(CGROUPS)]) {
      const path = join(CGROUPS, controller, this.#cgroup);
      if (existsSync(path)) rmdirSync(path);
    }
  }
}

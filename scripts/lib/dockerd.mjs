// The dockerd with which the differential test and the bench compare docker-api.
import { spawn } from "node:child_process";
import { existsSync, openSync, readdirSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { unpackPackages } from "./unpacked-packages.mjs";

const CGROUPS = "/sys/fs/cgroup";
/** A new /run hides the sockets of the host's own dockerd, containerd and systemd. */
const START = `mount -t tmpfs dockerd /run
containerd --config containerd.toml --root "$PWD/containerd" &
exec dockerd --config-file daemon.json --containerd /run/containerd/containerd.sock`;
/** The plugin `opt` would create /opt/containerd. */
const CONTAINERD = `version = 2
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]`;

/** Returns the folders with dockerd and the programs that it starts. */
export const unpackDockerd = () =>
  [
    unpackPackages(["docker.io=26.1.5*", "containerd", "tini"], { suite: "trixie" }),
    // Debian 13's runc needs a newer C library than Debian 12 has.
    unpackPackages(["runc"]),
  ].flatMap((dir) => [join(dir, "usr/sbin"), join(dir, "usr/bin")]);

/**
 * Starts a dockerd with all its state in `dir`. Call it in a network namespace of your own.
 * The programs in `preferredDirs` replace Debian's.
 * @param {{ dir: string, socket: string, cgroup: string, logPath: string, preferredDirs?: readonly string[] }} options
 */
export function spawnDockerd({ dir, socket, cgroup, logPath, preferredDirs = [] }) {
  const config = {
    hosts: [`unix://${socket}`],
    "data-root": join(dir, "data"),
    "cgroup-parent": `/${cgroup}`,
    "exec-opts": ["native.cgroupdriver=cgroupfs"],
    iptables: false,
    // Otherwise containers on the default bridge get public name servers, and wait for them.
    dns: ["127.0.0.1"],
  };
  writeFileSync(join(dir, "daemon.json"), JSON.stringify(config));
  writeFileSync(join(dir, "containerd.toml"), CONTAINERD);
  const log = openSync(logPath, "a");
  return spawn("unshare", ["--mount", "sh", "-ec", START], {
    cwd: dir,
    env: {
      PATH: [...preferredDirs, ...unpackDockerd(), "/usr/sbin:/usr/bin:/sbin:/bin"].join(":"),
    },
    stdio: ["ignore", log, log],
    // After Ctrl-C, dockerd must still remove its containers.
    detached: true,
  });
}

/** dockerd's processes end with their PID namespace, but its cgroups would stay. */
export function removeCgroup(cgroup) {
  for (const controller of ["", ...readdirSync(CGROUPS)]) {
    const path = join(CGROUPS, controller, cgroup);
    if (existsSync(path)) rmdirSync(path);
  }
}

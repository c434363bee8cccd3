/**
 * The hosts on which the manual's commands run. Each has its own network, processes, host name and
 * /var/lib, so the commands use the default ports and folders. All share /etc and a working folder.
 * Their only network leads to the test's HTTPS server, which responds for every name.
 */
import { once } from "node:events";
import { appendFile, mkdir, mkdtemp, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { PROJECTS_MAY_EMULATE } from "../support/accelerator.ts";
import { CLIENTS_DIR } from "../support/npm-clients.ts";
import { skipTrial } from "../support/guest-daemon.ts";
import { guestDir } from "../support/guest.ts";
import { openSecretServer } from "../support/secret-server.ts";
import { openSmallInternet } from "../support/small-internet.ts";
import { serveBusybox } from "./registry.ts";
import { scaled } from "../support/time-scale.ts";

export const ROOT = join(import.meta.dirname, "../..");
const COMMAND_MS = 240_000;

/** The unit has tests of its own, under a real systemd. */
const SYSTEMCTL = `#!/bin/sh -e
[ "$1" = start ] || templatecenter daemon stop >/dev/null
[ "$1" = stop ] || templatecenter daemon --detach >/dev/null
`;

async function prepareFolders(dir: string, certificate: string): Promise<void> {
  await execa("cp", ["-a", "/etc", dir]);
  for (const name of ["resolv.conf", "templatecenter"])
    await rm(join(dir, "etc", name), { recursive: true, force: true });
  for (const name of ["bin", "home", "etc/templatecenter"]) await mkdir(join(dir, name));
  await writeFile(join(dir, "etc/resolv.conf"), "nameserver 11.0.0.53\n");
  await appendFile(join(dir, "etc/ssl/certs/ca-certificates.crt"), certificate);
  await writeFile(join(dir, "bin/systemctl"), SYSTEMCTL, { mode: 0o755 });
  await symlink(join(CLIENTS_DIR, "node_modules"), join(dir, "home/node_modules"));
  await mkdir(join(dir, "node_modules"));
  for (const name of await readdir(join(ROOT, "node_modules")))
    await symlink(join(ROOT, "node_modules", name), join(dir, "node_modules", name));
  await symlink(ROOT, join(dir, "node_modules/templatecenter"));
  await writeFile(join(dir, "variables"), "");
}

/** Starts process 1 of a host, and connects the host to the bridge in `internet`. */
async function startHost(dir: string, internet: string, number: number) {
  const name = `host-${number}`;
  await skipTrial(join(dir, name, "templatecenter"));
  const init = `mount --bind "$0/etc" /etc; mount --bind "$0/${name}" /var/lib; hostname ${name}
    ip link add eth0 type veth peer name ${name} netns ${internet}
    ip -n ${internet} link set ${name} master hosts up
    ip link set lo up; ip link set eth0 up
    ip address add 10.0.0.${number}/24 dev eth0; ip route add default via 10.0.0.254
    echo 0 0 >/proc/sys/net/ipv4/ping_group_range
    echo ready; cat; exit`;
  const namespaces = ["--net", "--uts", "--pid", "--mount-proc", "--kill-child"];
  const child = execa("unshare", [...namespaces, "sh", "-ec", init, dir]);
  await Promise.race([once(child.stdout, "data"), child]);
  const enter = [
    `--target=${child.pid}`,
    "--net",
    "--uts",
    "--mount",
    `--pid=/proc/${child.pid}/ns/pid_for_children`,
  ];
  return { child, enter };
}

/** @param servers more servers of the internet, by their ports */
export async function openHosts(
  count: number,
  servers: Parameters<typeof openSmallInternet>[0] = {},
) {
  const dir = await mkdtemp(join(tmpdir(), "tc-hosts-"));
  const web = await openSecretServer();
  await serveBusybox(web, join(dir, "image"));
  await prepareFolders(dir, web.authority.certificate);
  const internet = await openSmallInternet({ 443: web.server, ...servers });
  const bridge = "link add hosts up type bridge\naddress add 10.0.0.254/24 dev hosts\n";
  await execa("ip", ["-n", internet.namespace, "-batch", "-"], { input: bridge });
  const hosts = await Promise.all(
    Array.from({ length: count }, (_, index) => startHost(dir, internet.namespace, index + 1)),
  );
  const folders = [join(dir, "bin"), join(ROOT, "bin"), process.env["PATH"]];

  /** Runs a command on a terminal. Its variables last for later commands. */
  async function run(command: string, number = 1) {
    const env = {
      PATH: folders.join(":"),
      HOME: join(dir, "home"),
      SHELL: "/bin/bash",
      NO_COLOR: "1",
      TEMPLATECENTER_GUEST_DIR: guestDir,
      TEMPLATECENTER_STORAGE_THRESHOLDS: "100,100,100",
      ...PROJECTS_MAY_EMULATE,
    };
    const script = `cd; . ../variables; set -a -o pipefail; stty cols 120
      TEMPLATECENTER_P2P_LISTEN=/ip4/10.0.0.${number}/tcp/7331
      ${command}
      code=$?; export -p >~/../variables; exit $code`;
    const { exitCode, all } = await execa(
      "nsenter",
      [...hosts[number - 1]!.enter, "script", "-qec", script, "/dev/null"],
      {
        env,
        extendEnv: false,
        all: true,
        stripFinalNewline: false,
        reject: false,
        timeout: scaled(COMMAND_MS),
        killSignal: "SIGKILL",
      },
    );
    return { exitCode, output: all };
  }

  return {
    run,
    web,
    /** @param path below /etc, or relative to the working folder */
    async write(path: string, text: string) {
      const file = join(dir, path.startsWith("/") ? "" : "home", path);
      await mkdir(dirname(file), { recursive: true });
      await writeFile(file, text);
    },
    async close() {
      for (const { child } of hosts) child.stdin.end();
      await Promise.allSettled(hosts.map(({ child }) => child));
      internet.close();
      web.server.close();
      await rm(dir, { recursive: true, force: true });
    },
  };
}
export type Hosts = Awaited<ReturnType<typeof openHosts>>;

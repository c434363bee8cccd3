/** A host in namespaces, with root, the service's user and the ordinary user ann. Needs root. */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { beforeAll, beforeEach } from "vitest";
import { copyBuild } from "../../support/build.ts";
import { guestAssets } from "../../support/guest.ts";

export const SYSTEM = "/var/lib/templatecenter";
export const OWN = "/home/ann/.local/share/templatecenter";
export const DAEMON = "templatecenter daemon --p2p-listen /ip4/127.0.0.1/tcp/7331";
export const START = `${DAEMON} --driver rootfs --detach`;
export const STATUS = "templatecenter daemon status";
export const INSTALL = `install -d -m 750 -o 733 -g 733 ${SYSTEM}
install -d -m 750 -g 733 /etc/templatecenter`;

/**
 * Mounts the project and Node.js where every user may read them, wherever they are installed.
 * `/etc` is a copy, because an overlay would show later changes of the real folder. The copy leaves
 * out `/etc/netns`, where other tests add and remove files at any time.
 */
const HOST = `umask 022; mount -t tmpfs -o mode=755 host "$DIR"; cd "$DIR"
mkdir -p etc lib home/ann home/clone/node_modules
cp -r "$BUILD/." "$ROOT/bin" "$ROOT/systemd" home/clone; cp -rL "$GUEST" home/guest; chmod -R a+rX home
install -D -m 644 "$ROOT/scripts/lib/tools.mjs" home/clone/scripts/lib/tools.mjs
mount --bind "$ROOT/node_modules" home/clone/node_modules
touch home/clone/bin/node; mount --bind "$NODE" home/clone/bin/node
find /etc -mindepth 1 -maxdepth 1 ! -name netns ! -name templatecenter -exec cp -a -t etc {} +
mount -c --bind etc /etc; mount -c --bind lib /var/lib; mount -c --rbind home /home
chown 1000 /home/ann
printf '%s:/bin/sh\\n' root:x:0:0::/home/root ann:x:1000:1000::/home/ann \\
  templatecenter:x:733:733::${SYSTEM} > /etc/passwd
ip link set lo up; echo ready; cat; exit`;

export let hostPid = 0;

/** Gives each test a new host, on which ann has an empty home folder. */
export function useUserHost(): void {
  let buildDir = "";
  beforeAll(async () => {
    buildDir = await mkdtemp(join(tmpdir(), "tc-user-build-"));
    await copyBuild(buildDir);
    return () => rm(buildDir, { recursive: true });
  });

  beforeEach(async () => {
    const env = {
      DIR: await mkdtemp(join(tmpdir(), "tc-user-")),
      ROOT: join(import.meta.dirname, "../../.."),
      BUILD: buildDir,
      GUEST: join((await guestAssets()).kernel, ".."),
      NODE: process.execPath,
    };
    const spaces = ["--mount", "--net", "--pid", "--mount-proc", "--kill-child"];
    const host = execa("unshare", [...spaces, "sh", "-ec", HOST], { env });
    await Promise.race([once(host.stdout, "data"), host]);
    hostPid = host.pid!;
    return async () => {
      host.stdin.end();
      await host;
      await rm(env.DIR, { recursive: true });
    };
  });
}

/** Returns a function that runs a script as that user, and rejects if the script fails. */
export const shellOf =
  (uid: number, home: string, group = uid) =>
  async (script: string): Promise<string> => {
    const enter = [`-t${hostPid}`, "-m", "-n", `--pid=/proc/${hostPid}/ns/pid_for_children`];
    const user = ["setpriv", `--reuid=${uid}`, `--regid=${uid}`, `--groups=${group}`];
    const env = { HOME: home, PATH: "/home/clone/bin:/usr/sbin:/usr/bin:/sbin:/bin" };
    const options = { env, extendEnv: false, all: true, stdin: "ignore" } as const;
    return (await execa("nsenter", [...enter, ...user, "sh", "-ec", script], options)).all;
  };
export const root = shellOf(0, "/home/root");
export const ann = shellOf(1000, "/home/ann");
export const annInGroup = shellOf(1000, "/home/ann", 733);
export const service = shellOf(733, SYSTEM);

/** Returns the command lines of the host's processes. An ended process has none. */
export const listProcesses = () =>
  root(`set -- /proc/[0-9]*/cmdline; cat "$@" 2>/dev/null | tr '\\0' ' '`);

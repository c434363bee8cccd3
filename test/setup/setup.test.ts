/** The setup on hosts that lack packages. Each case changes this host in a mount namespace only. */
import { chmodSync, cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { REDUCED_QEMU, WITHOUT_QEMU_PACKAGE } from "../support/distributions.ts";

const root = join(import.meta.dirname, "../..");
const cwd = mkdtempSync(join(tmpdir(), "tc-setup-"));

const OVERLAYS = `mount -t tmpfs none changes
for name in etc usr var; do
  mkdir changes/$name changes/$name-work
  mount -t overlay none -o lowerdir=/$name,upperdir=changes/$name,workdir=changes/$name-work /$name
done`;
const WITHOUT_APT = "rm -r /usr/bin/apt-get /var/lib/apt";
const WITHOUT_QEMU = "rm /usr/bin/qemu-system-*";
const AS_USER = "setpriv --reuid 65534 --regid 65534 --clear-groups env HOME=/nonexistent";

const runOnHost = (...lines: string[]) =>
  execa("unshare", ["--mount", "sh", "-ec", [OVERLAYS, ...lines].join("\n"), root], {
    cwd,
    env: { PATH: `${cwd}:/usr/sbin:/usr/bin` },
    reject: false,
  });

beforeAll(() => {
  // The clone and Node.js may be in a home folder that other users cannot read.
  chmodSync(cwd, 0o755);
  cpSync(join(root, "scripts"), join(cwd, "scripts"), { recursive: true });
  cpSync(process.execPath, join(cwd, "node"));
  mkdirSync(join(cwd, "changes"));
});
afterAll(() => rmSync(cwd, { recursive: true }));

test.each([
  [
    "ubuntu",
    "apt-get",
    /sudo apt-get update && sudo apt-get install .*qemu-system-\w+ busybox-static$/m,
  ],
  ["fedora", "dnf", /sudo dnf install qemu-system-\w+-core busybox$/m],
  ["arch", "pacman", /sudo pacman -S --needed qemu-system-\w+ busybox$/m],
])("a user on %s is told the one command with %s", async (id, program, command) => {
  const { exitCode, stderr } = await runOnHost(
    `echo ID=${id} >/etc/os-release; touch /usr/bin/${program}`,
    WITHOUT_QEMU,
    // A busybox that needs libraries counts as missing.
    "cp /usr/bin/true /usr/bin/busybox",
    `${AS_USER} node scripts/start.mjs`,
  );
  expect([exitCode, stderr]).toEqual([1, expect.stringMatching(command)]);
});

test.each(WITHOUT_QEMU_PACKAGE)("a user with %j is told to use the container", async (lines) => {
  const { exitCode, stderr } = await runOnHost(
    `echo '${lines}' >/etc/os-release; touch /usr/bin/dnf`,
    WITHOUT_QEMU,
    `${AS_USER} node scripts/start.mjs`,
  );
  expect([exitCode, stderr]).toEqual([1, expect.stringMatching(/^setup: .*container\.md\)$/)]);
});

test("a QEMU without the guests' machine type is named", async () => {
  const { exitCode, stderr } = await runOnHost(
    `printf %s '${REDUCED_QEMU}' >/usr/bin/qemu-system-$(uname -m)`,
    `${AS_USER} node scripts/start.mjs`,
  );
  expect([exitCode, stderr]).toEqual([1, expect.stringContaining("lacks the machine type")]);
});

test("a host with an unknown package manager is told what it lacks", async () => {
  const { exitCode, stderr } = await runOnHost(
    WITHOUT_APT,
    WITHOUT_QEMU,
    "node scripts/setup.mjs demo",
  );
  expect([exitCode, stderr]).toEqual([1, expect.stringMatching(/^setup: .* qemu-system-\w+$/)]);
});

test("a host without apt that has everything is set up", async () => {
  const { exitCode, stderr } = await runOnHost(WITHOUT_APT, 'node "$0/scripts/setup.mjs" demo');
  expect(exitCode, stderr).toBe(0);
});

test("a user is told that a test needs root", async () => {
  const { exitCode, stderr } = await runOnHost(`${AS_USER} node scripts/setup.mjs root`);
  expect([exitCode, stderr]).toEqual([1, expect.stringContaining("needs root")]);
});

test("a package's service is not enabled, although apt alone would enable it", async () => {
  const files = {
    "DEBIAN/control":
      "Package: trial\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: a\n",
    "DEBIAN/postinst": "#!/bin/sh -e\ndeb-systemd-helper enable trial.service\n",
    "usr/lib/systemd/system/trial.service": "[Install]\nWantedBy=multi-user.target\n",
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(join(cwd, "trial", path, ".."), { recursive: true, mode: 0o755 });
    writeFileSync(join(cwd, "trial", path), text, { mode: 0o755 });
  }
  await execa("dpkg-deb", ["--build", "trial"], { cwd });
  const install = async (command: string) => {
    const { exitCode, stdout, stderr } = await runOnHost(
      "rm -rf /etc/apt/sources.list*",
      `${command} >&2`,
      "find /usr/lib/systemd /etc/systemd -name trial.service -printf '%h '",
    );
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  expect(await install("apt-get install -y ./trial.deb")).toContain("multi-user.target.wants");
  const script = `import("./scripts/setup/host-packages.mjs").then((m) => m.installWithApt(["./trial.deb"]))`;
  expect(await install(`node -e '${script}'`)).toBe("/usr/lib/systemd/system ");
});

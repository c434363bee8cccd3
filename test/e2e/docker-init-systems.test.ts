/** Debian's systemd and s6 as the commands of containers. */
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { beforeAll, expect, test, vi } from "vitest";
import { unpackPackages } from "../../scripts/lib/unpacked-packages.mjs";
import { waitFor } from "../support/daemon.ts";
import { DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const SLOW_MS = 300_000;
vi.setConfig({ testTimeout: scaled(SLOW_MS) });

const user = new DockerUser();
const { dir, attempt, docker } = user;

useDockerNode(user);

const PACKAGES = ["systemd", "s6", "dash", "coreutils", "base-files"];
const FILES = {
  "etc/passwd": "root:x:0:0::/root:/bin/sh",
  "etc/group": "root:x:0:\nadm:x:4:\nutmp:x:43:",
  "service/job/run": `#!/bin/sh
trap 'echo stopped >>/kept/notes; exit' TERM
echo started >>/kept/notes
while :; do sleep 1; done`,
  "etc/systemd/system/job.service": "[Service]\nExecStart=/service/job/run\nMemoryMax=32M",
};

beforeAll(async () => {
  const packages = unpackPackages(PACKAGES, { suite: "bookworm", withDependencies: true });
  for (const [name, text] of Object.entries(FILES)) {
    const path = join(dir, "added", name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, `${text}\n`, { mode: text.startsWith("#!") ? 0o755 : 0o644 });
  }
  const options = ["--owner=0", "--group=0", "--exclude=./usr/share", "--exclude=gconv"];
  const sources = ["-C", packages, ".", "-C", join(dir, "added"), ...Object.keys(FILES)];
  await execa("tar", ["-cf", join(dir, "inits.tar"), ...options, ...sources]);
  await execa("skopeo", ["copy", "tarball:inits.tar", "docker-archive:image.tar:inits"], {
    cwd: dir,
  });
  await docker("load -i image.tar");
}, scaled(SLOW_MS));

const awaitOutput = (line: string, pattern: RegExp) =>
  waitFor(line, async () => pattern.exec((await attempt(line)).stdout)?.[0], SLOW_MS / 2);

test("systemd boots, limits a service, and stops it at its stop signal", async () => {
  await docker(
    "run -dt --name machine -m 160m -v /kept --tmpfs /run --stop-signal SIGRTMIN+3 inits /lib/systemd/systemd",
  );
  const state = await awaitOutput("exec machine systemctl is-system-running", /running|degraded/);
  expect(state, await docker("logs machine")).toBe("running");
  expect(await docker("exec machine systemd-detect-virt --container")).toBe("docker");
  await docker("exec machine systemctl start job");
  await awaitOutput("exec machine cat /kept/notes", /started/);
  expect(
    await docker(
      "exec -w /sys/fs/cgroup machine cat memory.max system.slice/job.service/memory.max",
    ),
  ).toBe("167772160\n33554432");
  await docker("stop -t 600 machine");
  // As in a privileged container of dockerd, the halt ends process 1 with SIGINT.
  expect(await docker("wait machine")).toBe("130");
  expect(await docker("logs machine")).toMatch(/Reached target .*System Shutdown/);
  expect(await docker("cp machine:/kept/notes -")).toContain("started\nstopped\n");
});

test("s6 starts a service again, and stops it before it ends", async () => {
  // s6-overlay makes the same check.
  await docker("run -d --name tree -v /kept inits sh -c", "[ $$ = 1 ] && exec s6-svscan /service");
  await awaitOutput("exec tree cat /kept/notes", /started/);
  await docker("exec tree s6-svc -k /service/job");
  await awaitOutput("exec tree cat /kept/notes", /started\nstarted/);
  await docker("stop -t 600 tree");
  expect(await docker("wait tree")).toBe("0");
  expect(await docker("cp tree:/kept/notes -")).toContain("started\nstopped\n");
});

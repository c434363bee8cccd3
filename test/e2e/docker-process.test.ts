/** The command of a container as process 1, with its files, limits and devices. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { daemon, useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { dir, attempt, docker, expectFailure, own } = user;

useDockerNode(user);

const STAY = "echo ready; while :; do sleep 600 & wait; done";
const LIMITS = "cd /sys/fs/cgroup; cat memory.max cpu.max pids.max";

const inside = (name: string, script: string) => docker(`exec ${name} sh -c`, script);
const awaitOutput = (line: string, text: string) =>
  waitFor(`${text} from ${line}`, async () => (await attempt(line)).stdout.includes(text));

test("exec and health checks join process 1, also after a pause, a fork and restarts", async () => {
  await docker(
    "run -d --name one --restart on-failure --health-interval 1s --health-cmd",
    "busybox grep -q reloaded /proc/1/cmdline",
    ...[BOX, "sh", "-c"],
    `echo pid $$; trap 'echo reloaded' HUP; trap 'exit 3' USR1; trap 'exit 7' TERM; ${STAY}`,
  );
  await awaitOutput("logs one", "pid 1\nready");
  await awaitOutput("inspect -f ={{.State.Health.Status}} one", "=healthy");
  const top = await docker("top one");
  expect(top).toMatch(/^\S+ +1 +0 +sh -c echo pid/m);
  expect(top).not.toMatch(/ps -o|2147483647/);
  // The kernel drops the signals for which process 1 has no handler.
  await docker("kill -s USR2 one");
  await inside("one", "kill -KILL 1; kill -HUP 1");
  await awaitOutput("logs one", "reloaded");

  await docker("pause one");
  await docker("unpause one");
  await daemon.kill();
  await daemon.start();
  await user.follow(daemon);
  await inside("one", "echo again >/proc/1/fd/1");
  await awaitOutput("logs one", "again");
  const copy = /sb-\w+/.exec(await own("sandbox fork one"))![0];
  expect(await own(`exec ${copy} cat /proc/1/cmdline`)).toContain("reloaded");
  await own(`rm -f ${copy}`);

  await docker("kill -s USR1 one");
  await awaitOutput("logs one", "again\npid 1\nready");
  await docker("stop -t 600 one");
  expect(await docker("inspect -f {{.State.ExitCode}}/{{.RestartCount}} one")).toBe("7/1");
  expect(await docker("diff one")).toBe("");
});

test("a rollback to a snapshot without the command starts process 1 anew", async () => {
  await docker(`create --name rolled -m 100m ${BOX} sh -c`, `echo start >>/starts; ${STAY}`);
  await own("snapshot create rolled --name pending");
  await docker("start rolled");
  await awaitOutput("logs rolled", "ready");
  await own("snapshot create rolled --name running");
  await own("snapshot create rolled --name files --no-memory");
  for (const [snapshot, starts] of Object.entries({ files: 2, running: 1, pending: 1 })) {
    await own(`snapshot rollback rolled ${snapshot}`);
    const script = "cat /proc/1/comm /sys/fs/cgroup/memory.max; grep -c start /starts; true";
    await expect.poll(() => inside("rolled", script)).toBe(`sh\n${100 * 2 ** 20}\n${starts}`);
  }
  await docker("rm -f rolled");
  for (const name of ["files", "running", "pending"]) await own(`snapshot delete ${name}`);
});

test("a command that could not start is process 1 at the next attempt, and sees mounts", async () => {
  mkdirSync(join(dir, "tools"));
  await docker(`create --name late -v ${dir}/tools:/tools ${BOX} /job`);
  await expectFailure("start late", 1, "/job");
  writeFileSync(join(dir, "tools/job"), `#!/bin/sh\necho pid $$; ${STAY}`, { mode: 0o755 });
  await docker("cp tools/job late:/job");
  await docker("start late");
  await awaitOutput("logs late", "pid 1");
  await inside("late", "busybox mount -t tmpfs own /data; cat /tools/job >/data/copy");
  expect(await docker("cp late:/data/copy -")).toContain("echo pid");
  await docker("rm -f late");
});

test("a command that waits for its frozen cgroup holds up no other request", async () => {
  await docker(`run -d --name frozen ${BOX}`);
  await expectFailure("exec frozen missing", 126, "not found");
  const setFrozen = (value: string) => {
    writeFileSync(join(dir, "value"), value);
    return own(`sandbox cp ${dir}/value frozen:/sys/fs/cgroup/commands/cgroup.freeze`);
  };
  await setFrozen("1");
  const waiting = inside("frozen", "echo thawed");
  await waitFor("the new process", async () => (await docker("top frozen")).split("\n").length > 2);
  await setFrozen("0");
  expect(await waiting).toBe("thawed");
  await docker("rm -f frozen");
});

test("the cgroup shows and enforces the limits, which an update changes", async () => {
  await docker(`run -d --name small -m 256m --cpus 0.9 --pids-limit 40 ${BOX}`);
  expect(await inside("small", LIMITS)).toBe("268435456\n90000 100000\n40");
  const allocate = "busybox dd if=/dev/zero of=/dev/null count=1 bs=230M";
  await inside("small", allocate);
  await docker("update -m 32m --cpus 1 small");
  expect((await attempt(`exec small ${allocate}`)).exitCode).toBe(137);
  await docker("restart -t 0 small");
  await docker("update --cpus 0.05 small");
  expect(await inside("small", LIMITS)).toBe("33554432\n5000 100000\n40");
  await docker("commit small unlimited");
  await docker("rm -f small");
  expect(await docker("run --rm unlimited sh -c", LIMITS)).toBe("max\nmax 100000\nmax");

  expect((await attempt(`run --name greedy -m 16m ${BOX} ${allocate}`)).exitCode).toBe(137);
  expect(await docker("inspect -f {{.State.OOMKilled}} greedy")).toBe("true");
  await expectFailure(`run -m 1m ${BOX}`, 125, "at least 6 MiB");
});

test("a container has docker's files, a domain, its folders' modes and its own devices", async () => {
  const flags =
    "--read-only -h box --domainname example.test --device /dev/net/tun --device /dev/fuse " +
    "--tmpfs /data --tmpfs /new --tmpfs /tmp:mode=700";
  const script =
    "set -e; cat /.dockerenv /proc/sys/kernel/domainname; busybox grep -c cgroup2 /etc/mtab; " +
    "busybox grep -o 'box.example.test box' /etc/hosts; stat -c %a /data /new /tmp; " +
    "exec 3<>/dev/net/tun 4<>/dev/fuse";
  const expected = "example.test\n1\nbox.example.test box\n755\n1777\n700";
  expect(await docker(`run --name files ${flags} ${BOX} sh -c`, script)).toBe(expected);
  expect(await docker("start -a files")).toBe(expected);
});

test.each([
  ["--device /dev/sda", "the host's device /dev/sda"],
  ["--device /dev/fuse:/dev/other", "the device /dev/fuse at another path"],
  ["--gpus all", "DeviceRequests"],
  ["--network host", "the network host"],
  ["--network container:other", "the network container:other"],
  ["--pid container:other", "PidMode"],
  ["--ipc container:other", "IpcMode"],
])("%s is refused by name", (flags, name) => expectFailure(`run ${flags} ${BOX}`, 125, name));

test("run makes a container only on request", async () => {
  const run = (flags: string, script: string) => own(`run --rm ${flags} ${BOX} sh -c`, script);
  expect(await run("-m 160m --init", "[ $$ = 1 ] || [ -e /.dockerenv ] || echo no")).toBe("no\n");
  expect(await run("-m 160m --container", "echo $$")).toBe("1\n");
  expect(
    await run(
      "-m 160m --init --container-memory 32m --container-cpus 1",
      `cat /proc/1/comm; ${LIMITS}`,
    ),
  ).toBe("docker-init\n33554432\n100000 100000\nmax\n");
});

/** `compose watch` and secrets with an owner, for a service whose image has a user. */
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { dir, docker } = user;
const POLL = { timeout: scaled(60_000), interval: 500 };
const FILES = {
  "src/code": "one",
  "src/next": "two",
  passwd: "root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/:/bin/sh\n",
  Dockerfile: `FROM ${BOX}
COPY passwd /etc/
COPY src /www
RUN busybox ln -s busybox /bin/rm && busybox chown app /www
USER app`,
  "compose.yaml": `name: shop
services:
  app:
    build: .
    container_name: app
    stop_signal: SIGKILL
    command: [sh, -c, "cat /www/code; sleep 600"]
    secrets: [{ source: word, uid: "1000", gid: "1001", mode: 0400 }]
    develop: { watch: [{ action: sync+restart, path: src, target: /www }] }
secrets:
  word: { environment: WORD }`,
};

const compose = (...words: string[]) =>
  execa(join(CURRENT_CLIENTS, "docker-compose"), words, {
    cwd: dir,
    env: { ...user.env, WORD: "example" },
    stdin: "ignore",
    all: true,
  });

useDockerNode(user);

test("a file that is saved by a rename reaches the service's user, and restarts the service", async () => {
  mkdirSync(join(dir, "src"));
  for (const [name, text] of Object.entries(FILES)) writeFileSync(join(dir, name), text);
  await compose("up", "-d");
  expect(await docker("exec app cat /run/secrets/word")).toBe("example");

  const watch = compose("watch", "--no-up");
  const ended = watch.catch(() => undefined);
  onTestFinished(async () => {
    watch.kill();
    await ended;
  });
  let output = "";
  watch.all.on("data", (bytes: Buffer) => (output += bytes.toString()));
  await expect.poll(() => output, POLL).toMatch(/watch enabled/i);
  renameSync(join(dir, "src/next"), join(dir, "src/code"));
  await expect.poll(() => output, POLL).toContain("restarted");
  await expect.poll(() => docker("logs app"), POLL).toBe("onetwo");
  expect(await docker("exec app sh -c", "stat -c '%n %u:%g' /www/*")).toBe("/www/code 1000:1001");
});

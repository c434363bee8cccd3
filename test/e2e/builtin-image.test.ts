/** `builtin:busybox` works wherever an image does: on other nodes, in projects, builds and docker. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { TestDaemon } from "../support/daemon.ts";
import { DockerUser } from "../support/docker.ts";
import { guestDaemon, startMember } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";

const PAGE = "hello from a sandbox";
const user = new DockerUser();
let node: TestDaemon;

beforeAll(async () => {
  node = await guestDaemon(["--node-id", "a", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await node.start();
  const member = await startMember(node, "b");
  await user.open(node);
  return () => member.remove();
});
afterAll(() => Promise.all([user.close(), node.remove()]));

test("a project's docker pulls, lists, runs and removes the image", async () => {
  expect(await user.docker("run --rm builtin:busybox cat /www/index.html")).toBe(PAGE);
  expect(await user.docker("images --format {{.Repository}}:{{.Tag}} builtin")).toBe(
    "builtin:busybox",
  );
  expect(await user.docker("inspect --format {{.RepoDigests}} builtin:busybox")).toBe("[]");
  await user.docker("rmi -f builtin:busybox");
  expect(await user.docker("images -q builtin")).toBe("");
});

test("a Dockerfile builds on the image, and another node runs the result", async () => {
  await writeFile(
    join(user.dir, "Dockerfile"),
    "FROM builtin:busybox\nRUN cp /www/index.html /a\n",
  );
  await cli(node, "build -t child:1", user.dir);
  expect(await cli(node, "run --rm --node b -u nobody child:1 /usr/bin/env cat /a")).toBe(
    `${PAGE}\n`,
  );
});

test("its template is reused, can be redone, and is restored where busybox is missing", async () => {
  const id = (await cli(node, "pull -q builtin:busybox")).trim();
  expect(await cli(node, "pull -q docker.io/library/builtin:busybox")).toBe(`${id}\n`);
  await cli(node, "tpl redo --wait", id);
  const backup = join(user.dir, "backup");
  await cli(node, "backup --irreplaceable", backup);
  const empty = await TestDaemon.make("rootfs", ["--guest-dir", join(user.dir, "none")]);
  onTestFinished(() => empty.remove());
  await empty.start();
  await cli(empty, "restore", backup);
  const { artifact_id } = JSON.parse(await cli(empty, "tpl info --json", id)) as {
    artifact_id: string;
  };
  expect(await cli(empty, "artifact info --json", artifact_id)).toContain('"disk_bytes"');
});

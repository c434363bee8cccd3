/** Containers that mount only a folder or file of a volume. */
import { beforeAll, expect, test } from "vitest";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
user.program = `${CURRENT_CLIENTS}/docker`;
const { docker, expectFailure } = user;
const mount = (subpath: string, target: string) =>
  `--mount src=all,dst=${target},volume-subpath=${subpath}`;

useDockerNode(user);
beforeAll(() => docker(`run -d --name owner -v all:/all ${BOX}`));

test("a subpath cannot lead out of its volume", async () => {
  await docker("exec owner busybox ln -s /bin /all/out");
  await expectFailure(`run --rm ${mount("out", "/data")} ${BOX}`, 125, "leads out of the volume");
  for (const subpath of ["a/../..", "/a"])
    await expectFailure(`create ${mount(subpath, "/data")} ${BOX}`, 1, "within the volume");
});

test("a subpath must exist only at the start, is filled, and outlasts a pause and a restart", async () => {
  await docker(
    `create --name part ${mount("a/b/", "/data")} ${mount("note", "/etc/note")},ro ${BOX}`,
  );
  await expectFailure("start part", 1, "subpath a/b cannot be mounted: no such file");
  await docker("exec owner sh -c", "busybox mkdir -p /all/a/b; echo noted >/all/note");
  await docker("start part");
  expect(await docker("exec part sh -c", "cat /etc/note >/data/new; echo /data/*")).toBe(
    "/data/index.html /data/new",
  );
  await expectFailure("exec part busybox touch /etc/note", 1, "Read-only");
  expect(await docker("exec owner cat /all/a/b/new")).toBe("noted");
  const fork = await (await user.start("sandbox fork part")).ended;
  expect(fork.stderr).toContain("writes the volume");
  await docker("pause part");
  await docker("rm -f owner");
  await docker("unpause part");
  expect(await docker("exec part cat /data/new")).toBe("noted");
  await docker("restart -t 0 part");
  expect(await docker("exec part cat /data/new")).toBe("noted");
  expect(await docker(`run --rm --volumes-from part ${BOX} cat /data/new`)).toBe("noted");
});

/** Volumes with docker's own client, and the ports and binds of a `docker-api` that has moved. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { BOX, DockerUser } from "../support/docker.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { dir, docker, own, expectFailure } = user;
useDockerNode(user);
afterEach(user.removeAll);

const sh = (options: string, script: string) => docker(`run ${options} ${BOX} sh -ec`, script);
const toWords = (text: string) => text.split(/\s+/).filter(Boolean).sort();
const listVolumes = async () => toWords(await docker("volume ls -q"));
const listMounted = async (container: string) =>
  toWords(await docker(`inspect ${container} -f`, "{{range .Mounts}}{{.Name}} {{end}}"));
const pruneAll = () => docker("volume prune -f --filter all=true");

test("a volume that docker has not created gets an anonymous volume inside it", async () => {
  await own("volume create app");
  await sh("--name nested -v app:/app -v /app/modules", "echo inner >/app/modules/file");
  expect(await listMounted("nested")).toHaveLength(2);
  await docker("rm -v nested");
  expect(await sh("--rm -v app:/app", "ls -A /app/modules")).toBe("");
  await own("volume delete app");
});

test("a container has 16 volumes, one of them at two paths", async () => {
  const sixteen = Array.from({ length: 16 }, (_, index) => `-v v${index}:/v/${index}`).join(" ");
  const script =
    "echo both >/v/15/f; rm /again/f || cat /again/f; grep -c ' /v/.* ext4' /proc/mounts";
  expect(await sh(`--rm ${sixteen} -v v15:/again:ro`, script)).toBe("both\n16");
  await pruneAll();
  const { stderr } = await user.attempt(`create ${sixteen} -v /more ${BOX}`);
  expect(stderr.match(/at most 16 volumes/g)).toHaveLength(1);
  await expectFailure(`create -v one:/a -v two:/a/ ${BOX}`, 1, "Duplicate mount point: /a");
  expect(await listVolumes()).toEqual([]);
});

test("a volume stands for a host folder only if this user has said so", async () => {
  const device = join(dir, "kept");
  mkdirSync(device);
  await docker(`volume create -o type=none -o o=bind -o device=${device} host`);
  expect(await docker("volume inspect -f {{.Options.device}} host")).toBe(device);
  await sh("--name writer -v host:/out", "echo written >/out/file");
  expect(await listMounted("writer")).toEqual(["host"]);
  await expectFailure("volume rm host", 1, "in use");
  for (const line of ["volume delete --if-unused host", "volume delete host"])
    expect((await (await user.start(line)).ended).stderr).toContain("has the volume");
  expect(await docker("volume ls -q --filter dangling=true")).not.toContain("host");
  expect(await docker("inspect -f {{.Config.Labels}} writer")).toBe("map[]");
  await docker("rm writer");
  for (const mount of ["host:/out", "host:/out:share"]) {
    const native = await user.start(`run --rm --cpus 1 -m 160m -v ${mount} ${BOX} echo ran`);
    const stderr = expect.stringContaining("stands for a host folder") as string;
    expect(await native.ended).toMatchObject({ stdout: "", stderr });
  }

  const { client_data } = await user.call("GET", "/volumes/host");
  await user.call("POST", "/volumes", { name: "copied", client_data });
  await expectFailure(`create -v copied:/out ${BOX}`, 1, "another user or machine");
  await docker("volume rm host copied");
  expect(readFileSync(join(device, "file"), "utf8")).toBe("written\n");
  await expectFailure("volume create -o type=tmpfs -o device=tmpfs", 1, "o=bind");
});

test("run shares a volume with a container on request", async () => {
  await docker(`run -d --name holder -v both:/data ${BOX}`);
  const run = `run --name native --cpus 1 -m 160m -v both:/both:share -v new:/data:share,nocopy`;
  expect(await own(`${run} ${BOX} sh -ec`, "echo native >/both/note; ls -A /data")).toBe("");
  expect(await docker("exec holder cat /data/note")).toBe("native");
  expect(await own("sandbox info native")).toContain("both:/both:share, new:/data:share");
  expect(await own("ps -a --format {{.Name}} --filter volume=new")).toBe("native\n");
  await own("rm -f native holder");
  await own("volume delete new");
});

test("copies at once reach a stopped container's disk, bind and shared volume", async () => {
  const places = ["etc", "bound", "served"];
  for (const folder of ["bound", "copies"]) mkdirSync(join(dir, folder));
  writeFileSync(join(dir, "letter"), "sent");
  await docker(`run -d --name server -v served:/served ${BOX}`);
  await sh(`--name ended -v ${dir}/bound:/bound -v served:/served`, "echo ran >>/bound/log");
  await Promise.all(places.map((place) => docker(`cp ${dir}/letter ended:/${place}`)));
  expect(readFileSync(join(dir, "bound/letter"), "utf8")).toBe("sent");
  expect(await docker("exec server cat /served/letter")).toBe("sent");

  await docker("rm -f server");
  await Promise.all(places.map((place) => docker(`cp ended:/${place} ${dir}/copies`)));
  for (const place of places)
    expect(readFileSync(join(dir, "copies", place, "letter"), "utf8")).toBe("sent");
  expect(await docker("diff ended")).toContain("A /etc/letter");
  expect(await docker("inspect -f {{.State.Status}}:{{.State.ExitCode}} ended")).toBe("exited:0");
  expect(readFileSync(join(dir, "bound/log"), "utf8")).toBe("ran\n");
  await docker("rm ended");
});

test.each(["running", "stopped"])(
  "cp reads a %s container that has a file mounted inside a read-only bind",
  async (state) => {
    const folder = join(dir, state);
    mkdirSync(join(folder, "site"), { recursive: true });
    for (const name of ["site/page", "site/env", "env"]) writeFileSync(join(folder, name), name);
    await docker(
      `run -d --name ${state} -v ${folder}/site:/site:ro -v ${folder}/env:/site/env ${BOX}`,
    );
    if (state === "stopped") await docker(`stop -t 0 ${state}`);
    await docker(`cp ${state}:/site ${folder}/copy`);
    expect(readFileSync(join(folder, "copy/page"), "utf8")).toBe("site/page");
    expect(readFileSync(join(folder, "copy/env"), "utf8")).toBe("env");
    await docker(`rm -f ${state}`);
  },
);

test("a docker-api on another socket names the socket that has the ports and binds", async () => {
  writeFileSync(join(dir, "note"), "bound");
  await docker(`run -d --name web -p 80 -v ${dir}/note:/note ${BOX}`);
  await user.killApi();
  const socket = join(dir, "other.sock");
  const moved = await user.start("docker-api --socket", socket);
  try {
    await moved.shows("export DOCKER_HOST=");
    await expectFailure(`-H unix://${socket} restart -t 0 web`, 1, `--socket ${user.socket}`);
    await docker(`-H unix://${socket} kill web`);
    await expectFailure(`-H unix://${socket} start web`, 1, `--socket ${user.socket}`);
  } finally {
    moved.child.kill();
  }
  expect((await moved.ended).stderr).toMatch(/^warning: .* container web .*docker\.sock/);
  await user.startApi();
  await docker("start web");
  expect(await docker("exec web cat /note")).toBe("bound");
});

/** Options, images and ports of Docker's command line against `docker-api`, with real guests. */
import { chmodSync, mkdirSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { dir, docker, expectFailure, own } = user;

useDockerNode(user);

test("reports an option without effect by name, and gives 127 for a missing program", async () => {
  await expectFailure(
    `run --rm --cap-drop ALL --name gone ${BOX} missing`,
    127,
    "CapDrop has no effect",
  );
  expect(await docker("ps -aq -f name=gone")).toBe("");
});

test("keeps names, mounts and limits through a pause and a restart", async () => {
  const options =
    "--hostname box --add-host db:192.0.2.1 --dns 192.0.2.2 --read-only --tmpfs /run:size=1m --shm-size 8m " +
    "--ulimit nofile=99 --pids-limit 50 --group-add 77 --sysctl net.core.somaxconn=123 --network none -w /new";
  await docker(`run -d --rm --name set ${options} ${BOX}`);
  const script =
    "cat /etc/hostname /etc/hosts /etc/resolv.conf /proc/mounts /proc/sys/net/core/somaxconn /sys/fs/cgroup/pids.max /proc/self/cgroup; ulimit -n; busybox id -G";
  for (const commands of [[], ["pause", "unpause"], ["restart -t 0"]]) {
    for (const command of commands) await docker(`${command} set`);
    const seen = await docker("exec set sh -c", script);
    for (const pattern of [
      /^box\n/,
      /192.0.2.1\tdb/,
      /nameserver 192.0.2.2/,
      / \/ ext4 ro/,
      /\/run tmpfs .*size=1024k/,
      /shm .*size=8192k/,
      /\n123\n50\n0::\/\n99\n0 77$/,
    ])
      expect(seen).toMatch(pattern);
  }
  await docker("rm -f set");
});

test("serves a filled volume on a published port, also after its own restart", async () => {
  await docker(
    `run -d --name site -p 80 -v My_site.1:/data --health-interval 300ms --health-retries 1 --health-cmd`,
    "test -e /ok",
    BOX,
    ...["httpd", "-f", "-h", "/data"],
  );
  const hasHealth = (status: string) =>
    waitFor(
      status,
      async () => (await docker("inspect -f {{.State.Health.Status}} site")) === status,
    );
  await hasHealth("unhealthy");
  await docker("exec site sh -c >/ok");
  await hasHealth("healthy");
  const url = `http://${await docker("port site 80")}/`;
  expect(await (await fetch(url)).text()).toBe("from the image\n");
  await user.killApi();
  await user.startApi();
  expect(await (await fetch(url)).text()).toBe("from the image\n");
  expect(await docker("top site")).toContain("httpd -f -h /data");
  expect(await docker("stats --no-stream site")).toContain("MiB");
  await docker("rename site shop");
  await docker("kill shop");
  expect(await docker("wait shop")).toBe("137");
  await expectFailure("volume rm My_site.1", 1, "in use");
  await docker("rm shop");
  await docker("volume rm My_site.1");
  expect(
    await docker(
      `events --since 1 --until ${Math.ceil(Date.now() / 1_000)} -f container=shop --format {{.Action}}`,
    ),
  ).toBe("rename\nkill\ndie\ndestroy");
});

test("builds on a loaded image, and copies files before the start and after the end", async () => {
  mkdirSync(join(dir, "app"));
  writeFileSync(
    join(dir, "app/Dockerfile"),
    `FROM ${BOX}\nARG WORD\nRUN echo $WORD >/word\nSTOPSIGNAL INT\nCMD ["/data/job"]\n`,
  );
  writeFileSync(join(dir, "job"), "#!/bin/sh\ncat /word\n");
  chmodSync(join(dir, "job"), 0o750);
  await docker("build -t app --build-arg WORD=built app");
  expect(await docker("image inspect -f {{.Config.StopSignal}} app")).toBe("INT");
  await docker("create --name made app");
  await docker("cp job made:/data");
  expect(await docker("inspect -f {{.State.Status}} made")).toBe("created");
  expect(await docker("start -a made")).toBe("built");
  await docker("cp made:/data/. out");
  expect(readdirSync(join(dir, "out"))).toEqual(["index.html", "job"]);
  expect(statSync(join(dir, "out/job")).mode & 0o777).toBe(0o750);
  await docker("rm made");
  await docker("tag app app:2");
  expect(await docker("rmi app")).toBe("Untagged: app:latest");
  expect(await docker("rmi app:2")).toContain("Deleted: sha256:");
});

test("commits, compares, exports and saves files, and prunes only what is docker's", async () => {
  await own("volume create --size 64MiB native");
  await docker(
    `run --name work -e WORD=kept ${BOX} sh -c`,
    "echo new >/data/new; busybox rm /data/index.html",
  );
  expect(await docker("diff work")).toBe("C /data\nD /data/index.html\nA /data/new");
  await docker("commit -c", "CMD echo $WORD; cat /data/new", "work", "made:1");
  expect(await docker("image inspect -f {{.Config.Env}} made:1")).toContain("WORD=kept");
  expect(await docker("image inspect -f {{.Parent}} made:1")).toBe(
    await docker("inspect -f {{.Image}} work"),
  );
  await docker("save -o made.tar made:1");
  await docker("rmi made:1");
  await docker("load -i made.tar");
  expect(await docker("run --rm made:1")).toBe("kept\nnew");
  await docker("export -o work.tar work");
  const imported = await docker("import work.tar");
  expect(await docker(`run --rm ${imported} cat /data/new`)).toBe("new");
  await expectFailure("commit -c RUN work", 1, "not a valid change command");

  await docker("volume create unused");
  expect(await docker("container prune -f --filter until=1h")).not.toContain("Deleted");
  expect(await docker("container prune -f")).toContain("Deleted Containers");
  expect(await docker("image prune -f")).toContain(imported);
  expect(await docker("volume prune -f --filter all=true")).toContain("unused");
  expect(await own("volume list -q")).toMatch(/^(acme\/)?native\n$/);
  expect(await docker("images --format {{.Repository}}")).toContain("made");
});

test("updates a policy, reports a lack of memory, and runs twice", async () => {
  const second = join(dir, "second.sock");
  const { stderr } = await (await user.start("docker-api --detach --socket", second)).ended;
  onTestFinished(() => void process.kill(Number(/kill (\d+)/.exec(stderr)?.[1])));
  await docker(
    `create --name greedy --restart always ${BOX} busybox dd if=/dev/zero of=/dev/null bs=400M`,
  );
  await docker("update --restart no greedy");
  await expectFailure("update --pids-limit 5 greedy", 1, "PidsLimit");
  await docker(`-H unix://${second} start greedy`);
  expect(await docker("wait greedy")).toBe("137");
  expect(
    await docker("inspect -f {{.State.OOMKilled}}/{{.HostConfig.RestartPolicy.Name}} greedy"),
  ).toBe("true/no");
});

test("publishes no port that somebody else has written into the cluster", async () => {
  await docker(`create --name forged -p 80 ${BOX}`);
  const path = "/sandboxes/forged";
  const client_data = String((await user.call("GET", `${path}/config`))["client_data"]).replace(
    '"port":80',
    '"port":81',
  );
  await user.call("PUT", `${path}/settings`, { client_data });
  await expectFailure("start forged", 1, "not served here");
  await own("start forged");
  // A docker-api has opened the ports of running containers when it is ready.
  await user.killApi();
  await user.startApi();
  await expect(fetch(`http://${await docker("port forged 81")}`)).rejects.toMatchObject({
    cause: { code: "ECONNREFUSED" },
  });
  await docker("rm -f forged");
});

test("create takes docker's options and images, and leaves the command to start", async () => {
  const options =
    "-m 160m --hostname box --ulimit nofile=99:100 --read-only --tmpfs /run --add-host db:::1 -w /new";
  const script = "echo >/run/a && cat /etc/hostname; ulimit -Hn; busybox grep -w db /etc/hosts";
  await own(`create --name own ${options} ${BOX} sh -c`, script);
  expect(await own("inspect -f {{.State.Status}} own")).toBe("created\n");
  expect(await docker("ps -aq -f name=own")).toBe("");
  await own("start own");
  await own("wait own");
  expect(await own("logs own")).toBe("box\n100\n::1\tdb\n");
});

/** Private networks, host folders and shared volumes through pauses, forks and restarts. */
import { existsSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import type { NetworkRecord } from "../../src/domain/index.ts";
import { waitFor } from "../support/daemon.ts";
import { BOX } from "../support/docker.ts";
import { cli } from "../support/web-cluster.ts";
import {
  daemon,
  docker,
  makeFolder,
  own,
  refusal,
  RUN,
  sh,
  shows,
  startSite,
  usePrivateNetwork,
  user,
} from "./setup/private-network.ts";

usePrivateNetwork();

// As the network's first member, `site` gets the address 10.99.0.2.
beforeAll(async () => {
  await startSite(makeFolder("src"));
  await shows("site", "cat /site/note", "one");
});

test("members join and leave while they run, and cannot use another's address", async () => {
  await own(`${RUN} --name late ${BOX}`);
  const ping = (options = "") =>
    sh("late", `ping -c1 -W2 ${options} 10.99.0.2 >/dev/null; echo $?`);
  expect(await own("network connect shop late --ip 10.99.0.9")).toBe("10.99.0.9\n");
  expect(await sh("site", "ping -c1 late")).toContain("from 10.99.0.9");
  const received = () => sh("site", "cat /sys/class/net/net0/statistics/rx_packets");
  const before = await received();
  await sh("late", "ip addr add 10.99.0.77/32 dev lo");
  expect([await ping("-I 10.99.0.77"), await received()]).toEqual(["1\n", before]);
  expect(await refusal("network connect shop site --ip 10.99.0.9")).toContain("no free address");
  await own("restart -t 0 late");
  expect(await ping()).toBe("0\n");
  await own("network disconnect shop late");
  expect(await sh("late", "ip addr; cat /etc/hosts")).not.toContain("10.99.");
  expect(await sh("site", "cat /etc/hosts")).not.toContain("late");
});

test("a packet wakes a sleeping member, also after a daemon's restart", async () => {
  await own(`${RUN} --name nap --network shop --sleep-after 2s ${BOX} httpd -f -h /data`);
  for (const restarts of [false, true]) {
    await waitFor(
      "its sleep",
      async () => (await user.call("GET", "/sandboxes/nap"))["asleep_since"],
    );
    if (restarts) await daemon.stop().then(() => daemon.start());
    expect(await sh("site", "wget -qO- nap; cat /site/note")).toBe("from the image\none");
  }
  await own("rm -f nap");
});

test("an open connection continues after a pause, and in every fork", async () => {
  await own("network create --internal pair");
  await own(`${RUN} --name echo --network pair ${BOX} sh -c`, "nc -l -p 7 -e cat");
  await own(
    `${RUN} --name talk --network pair ${BOX} sh -c`,
    "mkfifo /in; until nc echo 7 <>/in >/out; do sleep 0.1; done",
  );
  const say = async (name: string, word: string) => {
    await sh(name, `until [ -p /in ]; do sleep 0.1; done; echo ${word} >/in`);
    await shows(name, "cat /out", word);
    return sh(name, "cat /out");
  };
  await say("talk", "first");
  expect(await own("sandbox network talk")).toContain("everything else");
  await own("network pause pair");
  expect(await own("inspect -f {{.status}} echo talk")).toBe("PAUSED\nPAUSED\n");
  await own("network resume pair");

  await cli(daemon, "project update acme --max-networks 4");
  expect(await refusal("network fork pair --count 3")).toContain("max_networks");
  const { items } = JSON.parse(await own("network fork pair --count 2 --json")) as {
    items: NetworkRecord[];
  };
  expect(items).toHaveLength(2);
  for (const { name, members } of items) {
    const copy = members.find(({ aliases }) => aliases.includes("talk"))!;
    expect(await say(copy.sandbox_id, name)).toBe(`first\n${name}\n`);
    await own(`network rm --with-sandboxes ${name}`);
  }
  await own("network pause pair");
  expect(await refusal("network fork pair")).toContain("resume it first");
  const { length: running } = await user
    .call("GET", "/sandboxes?status=RUNNING")
    .then(({ items }) => items as unknown[]);
  await cli(daemon, `project update acme --max-sandboxes ${running + 1}`);
  expect(await refusal("network resume pair")).toMatch(/not resumed.*max_sandboxes.*as before/);
  expect(await own("inspect -f {{.status}} echo talk")).toBe("PAUSED\nPAUSED\n");
  await cli(daemon, "project update acme --max-sandboxes none");
  await own("network resume pair");
  expect(await say("talk", "last")).toBe("first\nlast\n");
  await own("network rm --with-sandboxes pair");
});

test("binds are live, and outlast a pause and their client", async () => {
  const [folder, other] = [makeFolder("bound"), makeFolder("other")];
  const write = (name: string, text: string) =>
    writeFileSync(join(folder, name), text, { mode: 0o755 });
  write("job", "#!/bin/sh\nwhile sleep 0.2; do echo line; done >log\n");
  await docker(
    `run -d --name dev -v ${folder}:/work -v ${other}/note:/work/single -v /work/own -w /work/sub ${BOX} /work/job`,
  );
  expect(await sh("dev", "cd ..; touch own/file; cat note single; ls new 2>&-; ls")).toBe(
    "oneonejob\nnote\nown\nsingle\nsub\n",
  );
  expect(existsSync(join(folder, "own/file"))).toBe(false);
  write("note", "longer");
  write("new", "+");
  rmSync(join(folder, "job"));
  writeFileSync(join(other, "saved"), "replaced");
  renameSync(join(other, "saved"), join(other, "note"));
  expect(await sh("dev", "cd ..; cat note new single; echo *")).toBe(
    "longer+replacednew note own single sub\n",
  );
  await sh(
    "dev",
    "mkdir -p a/b; for i in $(seq 200); do : >a/b/$i; done; ln a/b/1 hard; ln -s hard soft; chmod 4750 soft; mv a c; rm -r c",
  );
  expect(statSync(join(folder, "sub/soft"))).toMatchObject({ mode: 0o100750, nlink: 1 });
  // Busybox's cat holds the lock of its output while it waits for the folder.
  expect(await sh("dev", "for i in $(seq 100); do echo; cat ../new; done; sleep 99 &")).toBe(
    "\n+".repeat(100),
  );
  expect((await user.attempt("exec -i dev cat - ../new", [], "input")).stdout).toBe("input+");
  await own(`cp ${other}/note dev:/work/copied`);
  await own(`cp dev:/work/copied ${other}/back`);
  expect(readFileSync(join(other, "back"), "utf8")).toBe("replaced");

  const logBytes = () => statSync(join(folder, "sub/log")).size;
  for (const interrupt of [
    () => docker("pause dev").then(() => docker("unpause dev")),
    () => user.killApi().then(() => user.startApi()),
  ]) {
    await interrupt();
    const before = logBytes();
    await waitFor("the open file to grow", async () => logBytes() > before + 10);
  }
  expect(await docker("logs dev")).toBe("");
  await docker("rm -f dev");
});

test("containers share a volume, also while the first of them is stopped", async () => {
  await Promise.all(
    ["one", "two"].map((name) => docker(`run -d --name ${name} -v both:/data ${BOX}`)),
  );
  await Promise.all(
    ["one", "two"].map((name) =>
      sh(name, `for i in $(seq 50); do echo ${name}; done >>/data/log; mkdir /data/${name}`),
    ),
  );
  for (const [name, other] of [
    ["one", "two"],
    ["two", "one"],
  ] as const) {
    await docker(`stop -t 0 ${other}`);
    await sh(
      name,
      `cd /data/${name}; echo ${name} >a; chmod 640 a; ln a b; mv b c; ln -s c d; rm a`,
    );
    await docker(`start ${other}`);
    expect(await sh(other, `cd /data/${name}; wc -l <../log; cat d; stat -c %a c; echo *`)).toBe(
      `100\n${name}\n640\nc d\n`,
    );
  }
  await user.expectFailure(`run --rm -v both:/data:ro ${BOX} busybox rm /data/log`, 1, "Read-only");
  await docker("rm -f one two");
  await docker("volume rm both");
});

/** Binds of containers, with Debian's programs and a docker-api that is not root. Needs root. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { assembleServicesImage } from "../../scripts/lib/services-image.mjs";
import { copyBuild } from "../support/build.ts";
import { type Row, type TestDaemon, waitFor } from "../support/daemon.ts";
import { BOX, DockerUser, writeArchive } from "../support/docker.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";

const CLIENT = { uid: 4_321, gid: 4_321 };
const user = new DockerUser();
const { dir, docker } = user;
let daemon: TestDaemon;
let api: ChildProcess | undefined;

const host = async (script: string) =>
  (await execa("sh", ["-ec", script], { cwd: dir, ...CLIENT })).stdout;
const sh = (script: string, where = "dev") => docker(`exec -w /w ${where} sh -ec`, script);
const read = (name: string) => readFileSync(join(dir, name), "utf8");

async function startApi(): Promise<void> {
  const line = `build/dist/daemon/main.js --server ${daemon.url} --token ${user.token} docker-api --cpus 1 --memory 2g --socket ${user.socket}`;
  api = spawn(join(dir, "node"), line.split(" "), {
    cwd: dir,
    env: { HOME: dir },
    stdio: ["ignore", "ignore", "inherit"],
    ...CLIENT,
  });
  await waitFor("docker-api", async () => (await user.attempt("version")).exitCode === 0);
}

async function killApi(): Promise<void> {
  if (api?.kill("SIGKILL")) await once(api, "exit");
}

/** The node reads the image's folder in a fraction of the time of `docker load`. */
async function addServicesImage(): Promise<void> {
  const template = await cli(daemon, `pull -q ${await assembleServicesImage()}`);
  const response = await fetch(`${daemon.url}/v1/images`, {
    method: "PUT",
    headers: { authorization: `Bearer ${user.token}`, "content-type": "application/json" },
    body: JSON.stringify({ name: "services", image: template.trim() }),
  });
  expect(response.ok, await response.text()).toBe(true);
}

beforeAll(async () => {
  await guestAssets();
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--sandbox-pool-size", "0"]);
  await daemon.start();
  user.token = String(
    (JSON.parse(await cli(daemon, "token create --role admin --json")) as Row)["token"],
  );
  // The clone and Node.js may lie in root's home.
  await copyBuild(join(dir, "build"));
  cpSync(process.execPath, join(dir, "node"));
  chownSync(dir, CLIENT.uid, CLIENT.gid);
  await Promise.all([startApi(), writeArchive(dir), addServicesImage()]);
  await docker("load -i box.tar");
}, scaled(600_000));
afterEach(async () => {
  await user.attempt("rm -fv dev other");
  await execa("rm", ["-rf", join(dir, "w")]);
});
afterAll(async () => {
  await killApi();
  await user.close();
  await daemon.remove();
});

test("mounts inside a bind outlast the host's changes, and a restart of docker-api", async () => {
  await host("mkdir -p w/.git w/app/modules; echo secret >w/.env; echo host >w/app/modules/whose");
  await docker(
    `run -d --name dev -v ${dir}/w:/w -v /dev/null:/w/.env -v ${dir}/w/.git:/w/.git:ro -v /w/app/modules ${BOX} sleep 3000`,
  );
  await sh("echo volume >app/modules/whose; echo discarded >.env");
  // mkdir and ls make the kernel check its entries with the client.
  const expectMounts = async (app = "app") =>
    expect(
      await sh(`mkdir .env .git ${app} ${app}/modules 2>&- || ls -a . ${app} >/dev/null
cat .env ${app}/modules/whose; touch .git/new 2>&- || echo refused`),
    ).toBe("volume\nrefused");
  await host("cd w; mv .env .env.old; mv app web");
  await expectMounts("web");
  expect(await sh("test -e app || cat .env.old 2>&1 || true")).toContain("Permission denied");
  await host("cd w; echo secret >.env; mkdir deep; mv web deep/");
  await expectMounts("deep/web");
  await killApi();
  await host("cd w; mv deep far; sed -i s/s/S/ .env");
  await startApi();
  await host("cd w; touch .git .env far/web/modules");
  await expectMounts("far/web");
  await host("cd w; cp -r far/web new; mv new app");
  await expectMounts();
  await host("cd w; rm -r app far .env");
  await expectMounts();
  await host("cd w; mkdir app; echo new >app/file");
  expect(await sh("cat app/file; mv app moved")).toBe("new");
  await expectMounts("moved");
});

test("each append of two containers and the host arrives once and whole while docker-api is killed", async () => {
  await host("mkdir w; touch w/log");
  const names = ["dev", "other"];
  const [pad, rounds] = ["x".repeat(700), 2];
  for (const name of names)
    await docker(
      `run -d --name ${name} -v ${dir}/w:/w -w /w ${BOX} sh -ec`,
      `exec 3>>log; i=0; until [ -e stop ]; do echo ${name} $i ${pad} >&3; i=$((i + 1)); done; echo $i`,
    );
  const lines = (name: string) =>
    read("w/log")
      .split("\n")
      .filter((line) => line.startsWith(name));
  for (let round = 0; round < rounds; round++) {
    for (const name of names) {
      const before = lines(name).length;
      await waitFor("more lines", () => lines(name).length > before + 20);
    }
    await killApi();
    await host(`echo host ${round} ${pad} >>w/log`);
    await startApi();
  }
  await host("touch w/stop");
  expect(await docker("wait dev other")).toBe("0\n0");
  for (const name of [...names, "host"]) {
    const length = name === "host" ? rounds : Number(await docker(`logs ${name}`));
    expect(lines(name)).toEqual(Array.from({ length }, (_, at) => `${name} ${at} ${pad}`));
  }
});

test("the guest sees the host's changes, also those during a restart of docker-api", async () => {
  await host(
    "mkdir -p w/out w/dated w/old w/a/b; cd w; touch -d @1000 dated; echo inside >old/f; echo 1 >note; touch gone",
  );
  await docker(
    `run -d --name dev -v ${dir}/w:/w ${BOX} sh -c`,
    "cd /w/old && echo ready; until [ -e /go ]; do sleep 0.2; done; cat f; sleep 600",
  );
  await waitFor("the working folder", async () => (await docker("logs dev")) === "ready");
  expect(await sh("test -e out/flag || stat -c %Y dated")).toBe("1000");
  await host("cd w; chmod 777 out .; mv old a/b/new");
  await host("cd w; echo flag >out/flag; touch dated/f");
  expect(await sh("touch /go; cat out/flag; stat -c %a .; stat -c %Y dated")).toBe(
    `flag\n777\n${await host("stat -c %Y w/dated")}`,
  );
  await waitFor("the renamed folder", async () => (await docker("logs dev")).includes("inside"));
  await sh("cat note gone; test ! -e added");
  await killApi();
  await host("cd w; echo longer >note; mv gone added");
  await startApi();
  await sh("touch connected");
  expect(await sh("cat note added; test ! -e gone")).toBe("longer");
  await docker("stop -t 0 dev");
  await host("rm -r w; mkdir w; echo replaced >w/note");
  await docker("start dev");
  expect(await sh("cat note")).toBe("replaced");
});

test("system calls and permissions work as on a disk", async () => {
  await host("mkdir w");
  cpSync(new URL("../fixtures/bind-calls.c", import.meta.url), join(dir, "w/calls.c"));
  await docker(`run -d --name dev -v ${dir}/w:/w services sleep 3000`);
  expect(await sh("tcc -o calls calls.c; ./calls; find . -type f -executable")).toBe("./calls");
  expect(
    ["mapped", "flags", "second", "third", "unnamed"].map((name) => read(`w/${name}`)),
  ).toEqual(["XY23456789", "X123Y", "1", "2", "named"]);
  expect(
    await sh(`touch -d @1700000000.123456789 exact; touch -d @-1.25 early; stat -c %.9Y exact early
echo kept >gone; exec 3<gone; rm gone; cat /proc/self/fd/3
mkfifo pipe; echo piped >pipe & cat pipe
install -d -g 50 -m 2777 team; touch key; chmod 0 key; echo secret >key; cat key`),
  ).toBe("1700000000.123456789\n-1.250000000\nkept\npiped\nsecret");
  expect(
    await sh(
      "cat key || rm -f key || touch new || mkdir team/sub; touch team/sub/f; stat -c '%u %g %a' team/sub team/sub/f",
      "-u 1234:1234 dev",
    ),
  ).toBe("1234 50 2755\n1234 50 644");
});

test(
  "chown, tar, git and PostgreSQL work, also after a restart of the container and docker-api",
  async () => {
    await host("mkdir w");
    await docker(`run -d --name dev -v ${dir}/w:/w services sleep 3000`);
    const postgres = (script: string) =>
      sh(`PATH=$PATH:/usr/lib/postgresql/15/bin; ${script}`, "-u postgres dev");
    const start =
      "pg_ctl -s -t 600 -D data -l /tmp/log -o '-k /tmp -c shared_buffers=16MB' start; psql -h /tmp -qAtc";
    const list = (folder: string) => sh(`cd ${folder}; find . -printf '%p %U %G %m %Ts\\n' | sort`);
    await sh(`mkdir -p /tree/closed; echo 1 >/tree/closed/f; ln -s closed /tree/link; chown -hR 70:71 /tree/*
chmod 444 /tree/closed/f; chmod 555 /tree/closed; tar -cC / tree | tar -x
git init -q first; git -C first -c user.name=a -c user.email=a@example.test commit -qm one --allow-empty; git clone -q first clone
mkdir data; chown postgres: data`);
    await postgres(
      `initdb -N --no-locale data; ${start} 'create table t as select 42'; pg_ctl -D data stop`,
    );
    await killApi();
    await startApi();
    await docker("restart -t 0 dev");
    expect(await postgres(`${start} 'table t'`)).toBe("42");
    expect(await list("tree")).toBe(await list("/tree"));
    expect(await sh("git -C clone log --format=%s")).toBe("one");
    expect(await host(`find w/tree w/clone w/data/base ! -uid ${CLIENT.uid}`)).toBe("");
  },
  scaled(600_000),
);

test("a bind follows a dangling link of the image, also on a read-only root", async () => {
  await host("mkdir w; echo bound >w/f");
  await docker(`run --name other ${BOX} sh -ec`, "ln -s /no/file /file; ln -s no/folder /folder");
  await docker("commit other links");
  expect(
    await docker(
      `run --rm --read-only -v ${dir}/w/f:/file -v ${dir}/w:/folder links cat /no/file /no/folder/f`,
    ),
  ).toBe("bound\nbound");
});

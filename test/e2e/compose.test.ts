/** The current compose with Debian's PostgreSQL, Redis and nginx on three nodes. Needs root. */
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NetworkRecord } from "../../src/domain/index.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";
import { loadServicesImage } from "./setup/services-image.ts";

const [user, other] = [new DockerUser(), new DockerUser()];
const { dir, docker, own } = user;
let nodes: TestDaemon[] = [];

const compose = (line: string, ...last: string[]) =>
  docker(`compose -f shop/compose.yaml ${line}`, ...last);
const sh = (service: string, script: string) => compose(`exec -T ${service} sh -ec`, script);
const readNetwork = async (name: string) =>
  (await user.call("GET", `/networks/${encodeURIComponent(name)}`)) as NetworkRecord;

async function move(name: string, node: string): Promise<void> {
  if ((await own(`inspect -f {{.node_id}} ${name}`)).trim() !== node)
    await cli(nodes[0]!, `sandbox move acme/${name} ${node}`);
}

beforeAll(async () => {
  user.useCompose();
  cpSync(new URL("../fixtures/compose", import.meta.url), join(dir, "shop"), { recursive: true });

  nodes = await startWebCluster();
  await user.open(nodes[0]!);
  await loadServicesImage(user);
  await compose("up --wait");
}, scaled(900_000));
afterAll(async () => {
  await Promise.all([user.close(), other.close()]);
  await Promise.all(nodes.map((node) => node.remove()));
});

/** Services reach those of their networks by name, and write to one volume. */
async function expectServicesConnected(): Promise<void> {
  await Promise.all([
    move("shop-app-1", "a"),
    move("shop-db-1", "b"),
    move("shop-cache-1", "c"),
    move("shop-web-1", "b"),
  ]);
  expect((await compose("ps --services")).split("\n").sort()).toEqual([
    "app",
    "cache",
    "db",
    "web",
  ]);
  expect(await compose("logs setup")).toContain("| setup");
  expect(await sh("app", "redis-cli -h cache incr n; psql -Atc 'select 2'")).toBe("1\n2");
  for (const service of ["app", "web"]) await sh(service, `echo ${service} >>/pages/index.html`);
  const url = `http://${await compose("port web 80")}`;
  expect(await (await fetch(url)).text()).toBe("setup\napp\nweb\n");
  expect(await (await fetch(`${url}/app/`)).text()).toBe("built\n");
  const { address } = (await readNetwork("shop_back")).members[0]!;
  expect(
    await sh(
      "web",
      `busybox ip route add ${address} dev net0; busybox ping -c1 -W2 ${address} || true`,
    ),
  ).toMatch(/^PING.* 0 packets received/s);
  await compose("cp app:/pages/index.html copied");
  expect(readFileSync(join(dir, "copied"), "utf8")).toBe("setup\napp\nweb\n");
  expect(await compose("run --rm --no-deps -T app redis-cli -h cache get n")).toBe("1");
}

/** git, a compiler and SQLite work in a host folder on another node. */
async function workInHostFolder(): Promise<void> {
  await move("shop-app-1", "c");
  const script = `cd /work; echo 'int main() { return puts("compiled") < 0; }' >a.c; tcc -w -o a a.c; ./a
git init -q; git add .; git -c user.name=a -c user.email=a@example.test commit -qm first; git gc -q; git status -s
sqlite3 data 'pragma journal_mode = wal; create table t (n)'
for writer in 1 2; do seq -f 'insert into t values (%g);' 20 | sqlite3 -cmd '.timeout 60000' data & done; wait
sqlite3 data 'pragma integrity_check; select count(*) from t'`;
  expect(await sh("app", script)).toBe("compiled\nwal\nok\n40");
  await execa("git", ["-C", join(dir, "shop/work"), "fsck", "--strict"]);
}

/** A temporary table exists only for its connection. */
const LOAD = `{ echo 'create temporary table t (n serial);'; yes 'insert into t default values returning n;'; } | psql -qAt -v ON_ERROR_STOP=1 >/tmp/inserted 2>&1`;

async function expectMoreRows(sandbox: string): Promise<void> {
  const count = async () => {
    const rows = (await own(`exec ${sandbox} sh -c`, "cat /tmp/inserted; true"))
      .split("\n")
      .slice(0, -1);
    expect(rows.find((row, index) => row !== String(index + 1))).toBeUndefined();
    return rows.length;
  };
  const before = await count();
  await waitFor("more rows", async () => (await count()) > before + 10, 120_000);
}

/** A connection under load survives the database's move, and its daemon's restart. */
async function moveDatabaseUnderLoad(): Promise<void> {
  await own("network create load");
  await own("network connect load shop-db-1 --alias db");
  await own("run -d --name writer --node a --cpus 1 -m 160m --network load shop-app sh -c", LOAD);
  await expectMoreRows("writer");
  await move("shop-db-1", "c");
  await expectMoreRows("writer");
  await nodes[2]!.kill();
  await nodes[2]!.start();
  await expectMoreRows("writer");
}

/** The connection to the database continues in every fork. */
async function forkUnderLoad(): Promise<void> {
  await own("network disconnect shop_back shop-db-1");
  const names = (await own("network fork load --count 2")).trim().split("\n");
  expect(names).toHaveLength(2);
  for (const name of names) {
    await expectMoreRows(
      (await readNetwork(name)).members.find(({ aliases }) => aliases.includes("writer"))!
        .sandbox_id,
    );
    await own(`network rm --with-sandboxes ${name}`);
  }
  await expectMoreRows("writer");
  await own("rm -f writer");
}

/** Another project has the same names and addresses, on one node, and sees only its own. */
async function expectOtherProjectApart(): Promise<void> {
  await other.open(nodes[0]!, "zeta");
  await other.docker("network create load");
  await other.docker(`run -d --network load --name db ${BOX} httpd -f -h /data`);
  await Promise.all(
    [1, 2, 3].map((n) => other.docker(`run -d --network load --name app${n} ${BOX}`)),
  );
  const { members } = (await other.call("GET", "/networks/load")) as NetworkRecord;
  expect(members.at(-1)?.address).toBe((await readNetwork("load")).members.at(-1)?.address);
  expect(new Set(members.map(({ node_id }) => node_id)).size).toBe(1);
  expect(await other.docker("exec app1 sh -c", "wget -qO- db; nc db 5432 2>&1; true")).toMatch(
    /^from the image\n.*refused/,
  );
  await other.expectFailure(`run --network shop_back ${BOX}`, 125, "not found");
}

test(
  "services work across nodes, through moves and forks, and down leaves nothing",
  { timeout: scaled(900_000) },
  async () => {
    await expectServicesConnected();
    await workInHostFolder();
    await moveDatabaseUnderLoad();
    await forkUnderLoad();
    await expectOtherProjectApart();

    await compose("down -v -t 1");
    await own("network rm load");
    for (const list of ["ps -aq", "volume ls -q", "network ls -q"])
      expect(await own(list)).toBe("");
  },
);

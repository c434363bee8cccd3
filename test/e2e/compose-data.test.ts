/** PostgreSQL in a named volume and Redis in its image's VOLUME, with compose on two nodes. */
import { appendFileSync, cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { DockerUser } from "../support/docker.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";
import { loadServicesImage } from "./setup/services-image.ts";

const user = new DockerUser();
const { dir, docker, own } = user;
let a: TestDaemon;
let b: TestDaemon;
let rowCount = 0;

const COMPOSE = "compose -f store/compose.yaml";
const CONTAINERS = "store-db-1 store-cache-1";
const compose = (line: string) => docker(`${COMPOSE} ${line}`);
const setVariable = (pair: string) => writeFileSync(join(dir, "store/.env"), `${pair}\n`);
const readIds = async () => (await docker(`inspect -f {{.Id}} ${CONTAINERS}`)).split("\n");

const ADD_TO_DB = `PATH=/usr/lib/postgresql/15/bin:$PATH; export PGHOST=127.0.0.1
until pg_isready -q; do sleep 1; done
psql -qAt -c 'create table if not exists t (n int); insert into t values (1); select count(*) from t'
grep ' /var/lib/postgresql ' /proc/mounts | cut -d' ' -f3`;
const ADD_TO_CACHE = `until [ "$(redis-cli ping)" = PONG ]; do sleep 1; done
redis-cli rpush rows row; grep ' /data ' /proc/mounts | cut -d' ' -f3`;

/** Expects all earlier rows, on disks of the services' own guests. This needs no docker-api. */
async function addRow(): Promise<void> {
  const expected = `${++rowCount}\next4\n`;
  expect(
    await Promise.all([
      own("exec -u postgres store-db-1 sh -ec", ADD_TO_DB),
      own("exec store-cache-1 sh -ec", ADD_TO_CACHE),
    ]),
  ).toEqual([expected, expected]);
}

beforeAll(async () => {
  user.useCompose();
  cpSync(new URL("../fixtures/compose-data", import.meta.url), join(dir, "store"), {
    recursive: true,
  });

  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
  await user.open(a);
  await loadServicesImage(user);
  // The services begin on the node that is drained later.
  await cli(a, "cluster drain b");
  await compose("up -d");
  await cli(a, "cluster undrain b");
  await addRow();
}, scaled(900_000));
afterAll(async () => {
  await user.close();
  await Promise.all([a.remove(), b.remove()]);
});

test(
  "rows survive replacements, a dead docker-api, a drain, a dead node, and down and up",
  { timeout: scaled(900_000) },
  async () => {
    const ids = new Set(await readIds());
    for (let round = 1; round <= 2; round++) {
      setVariable(`ROUND=${round}`);
      await compose("up -d");
      for (const id of await readIds()) ids.add(id);
      await addRow();
    }
    expect(ids.size).toBe(6);
    expect((await docker("volume ls -q")).split("\n")).toHaveLength(2);

    // up --build replaces a container only for a changed image, and keeps its rows.
    const before = await readIds();
    await compose("up -d --build");
    expect(await readIds()).toEqual(before);
    appendFileSync(join(dir, "store/Dockerfile"), "ENV CHANGED=1\n");
    await compose("up -d --build");
    expect(await docker("exec store-cache-1 printenv CHANGED")).toBe("1");
    await addRow();

    // Rows are written while docker-api is dead.
    await user.killApi();
    await addRow();
    await user.startApi();

    // Rows follow a running and a stopped service through a drain.
    await compose("stop cache");
    await cli(a, "cluster drain a --move --wait");
    await compose("up -d");
    expect(await own(`inspect -f {{.node_id}} ${CONTAINERS}`)).toBe("b\nb\n");
    await addRow();
    await cli(a, "cluster undrain a");

    // Services of a node that is down are listed, and neither duplicated nor dropped.
    const stranded = (await readIds()).sort();
    await Promise.all([b.kill(), user.killApi()]);
    await user.startApi();
    expect(await compose("ps -a --format {{.Status}}")).toMatch(/^(Unknown \(node b .*\n?){2}$/);
    setVariable("ROUND=3");
    for (const line of ["up -d", "up -d --no-recreate", "down -v"])
      await user.expectFailure(`${COMPOSE} ${line}`, 1, "does not respond");
    await docker("container prune -f");
    await docker("volume prune -af");
    expect((await docker("ps -aq --no-trunc")).split("\n").sort()).toEqual(stranded);
    await b.start();
    await waitFor("node b", async () => !(await docker("ps -a")).includes("Unknown"));
    await addRow();

    // As with docker, `down` keeps an anonymous volume, and `up` finds it only by its name.
    const anonymous = await docker("inspect store-cache-1 -f", "{{(index .Mounts 0).Name}}");
    await compose("down");
    expect(await docker("ps -aq")).toBe("");
    setVariable(`KEPT=${anonymous}`);
    await compose("-f store/reattach.yaml up -d");
    await addRow();
  },
);

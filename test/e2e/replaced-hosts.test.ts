/** Two of three hosts vanish with their guests and are replaced, while a client runs compose. */
import { mkdirSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { ClusterView, SwarmView } from "../../src/domain/index.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { change, runs } from "../support/recovery.ts";
import { formed, launch, openSecretSite } from "../support/secret-site.ts";
import { scaled } from "../support/time-scale.ts";

const SIZE = 3;
/** The host of the stack, and then another host. */
const LOSSES = 2;
const STACK = `name: shop
services:
  app:
    image: ${BOX}
    stop_grace_period: 0s
    # The default size, so that each host boots only one base snapshot.
    mem_limit: 2g
    volumes: ["notes:/notes"]
volumes:
  notes:
`;
const WRITE = "compose exec -T app sh -c";
const READ = "compose exec -T app cat /notes/rounds";
const DOWN = "compose down -v";

const site = await openSecretSite(SIZE + LOSSES);
const user = new DockerUser();
const { dir, docker } = user;
const started: TestDaemon[] = [];
/** The hosts that are alive, by name. */
const hosts = new Map<string, TestDaemon>();
/** The host to which the client is connected. */
let entry: TestDaemon;
let clusterId: string;
let round = 0;

beforeAll(async () => {
  while (hosts.size < SIZE) await addHost();
  clusterId = await formed(started);
  entry = started[0]!;
}, scaled(180_000));
afterAll(async () => {
  await user.close();
  await Promise.all([site.remove(), ...started.map((host) => host.remove())]);
});

async function addHost(): Promise<void> {
  const index = started.length;
  const host = await guestDaemon(
    [
      ...["--node-id", `host-${index}`, "--swarm-port", "0"],
      ...["--p2p-listen", `/ip4/127.0.0.1/tcp/${site.ports[index]}`],
      ...site.settings(Math.max(SIZE, index + 1)),
      ...["--bootstrap-expect", String(SIZE)],
      ...["--remove-absent-after", "10s", "--accept-sandbox-loss"],
    ],
    { usesSocket: true },
  );
  started.push(host);
  hosts.set(`host-${index}`, host);
  await launch(host);
}

/** Appends, so that a volume which an earlier round has left behind would show. */
async function upAndWrite(): Promise<void> {
  await docker("compose up -d");
  await docker(WRITE, `echo ${++round} >> /notes/rounds`);
}

async function readAndDown(): Promise<void> {
  expect(await docker(READ)).toBe(String(round));
  await docker(DOWN);
}

/** The loaded image has no registry, so the next host may vanish only when it has two copies. */
async function untilRepaired(): Promise<void> {
  await formed([...hosts.values()], 180_000);
  await waitFor("two copies of the image", async () => {
    const swarms = (await entry.items("/v1/swarms")) as unknown as SwarmView[];
    return swarms.some(
      ({ nodes }) => nodes.filter((one) => one.complete && hosts.has(one.node_id)).length >= 2,
    );
  });
}

const untilKeptFor = (reason: RegExp) =>
  waitFor(
    "the reason for which a lost host stays a member",
    async () => {
      const { warnings } = (await entry.get("/v1/cluster")) as ClusterView;
      return warnings.some(({ detail }) => reason.test(detail));
    },
    90_000,
  );

async function runRoundsDuring(work: Promise<void>): Promise<void> {
  let isDone = false;
  void Promise.allSettled([work]).then(() => (isDone = true));
  do {
    await upAndWrite();
    await readAndDown();
  } while (!isDone);
  await work;
}

/**
 * Kills one of the old hosts in the middle of a round: first the host of the stack, and then if
 * possible another host.
 * @returns the name of the host
 */
async function loseHost(old: readonly string[]): Promise<string> {
  await upAndWrite();
  const { node_id, template_id } = await entry.get("/v1/sandboxes/acme%2Fshop-app-1");
  expect(await entry.items("/v1/volumes")).toMatchObject([{ node_id }]);
  const name = old.find((one) => (one === node_id) === (old.length === SIZE)) ?? old[0]!;
  const lost = hosts.get(name)!;
  // Nobody deletes this sandbox, so only the setting lets the cluster remove the host.
  const forgotten = { template_id, name: `on-${name}`, node: name };
  await change(entry, "POST", "/v1/sandboxes", forgotten);
  await formed([...hosts.values()]);
  hosts.delete(name);
  if (lost === entry) await user.follow((entry = [...hosts.values()].at(-1)!));
  await lost.killAll();
  if (name !== node_id) await readAndDown();
  else {
    expect((await user.attempt(READ)).exitCode).not.toBe(0);
    await untilKeptFor(/has: volume shop_notes of project acme$/);
    await docker(DOWN);
  }
  return name;
}

/** Compose fails only for what ran on a lost host. */
async function replaceHostsUnderCompose(): Promise<void> {
  user.program = join(CURRENT_CLIENTS, "docker");
  mkdirSync(join(dir, "cli-plugins"));
  symlinkSync(join(CURRENT_CLIENTS, "docker-compose"), join(dir, "cli-plugins/docker-compose"));
  writeFileSync(join(dir, "compose.yaml"), STACK);
  await user.open(entry);
  await untilRepaired();

  const lost: string[] = [];
  const old = [...hosts.keys()];
  while (lost.length < LOSSES) {
    lost.push(await loseHost(old.filter((name) => hosts.has(name))));
    await runRoundsDuring(addHost().then(untilRepaired));
  }

  expect(await formed([...hosts.values()])).toBe(clusterId);
  expect(await entry.get("/v1/cluster")).toMatchObject({
    warnings: [],
    losses: lost.map((name) => ({ cause: "absent", items: [{ name: `on-${name}` }] })),
  });
  for (const path of ["sandboxes?cluster=true", "volumes", "networks"])
    expect(await entry.items(`/v1/${path}`), path).toEqual([]);
}

/** A pulled image keeps its host only while its registry lacks it. */
async function loseHolderOfPulledImage(): Promise<void> {
  const source_image_ref = `${site.registry.host}/image:demo`;
  const { job_id } = await entry.submit({
    source_image_ref,
    on_demand: true,
    copies: 1,
    writable_layer_size: "16Mi",
  });
  const { template_id, artifact_id, status } = await entry.ended(job_id);
  expect(status).toBe("READY");
  const name = await waitFor(
    "a single copy",
    async () => {
      const swarms = (await entry.items("/v1/swarms")) as unknown as SwarmView[];
      const { nodes = [] } = swarms.find((one) => one.artifact_id === artifact_id) ?? {};
      return nodes.length === 1 && nodes[0]?.node_id;
    },
    90_000,
  );
  const [served, withdrawn] = [join(site.dir, "image"), join(site.dir, "withdrawn")];
  renameSync(served, withdrawn);
  await hosts.get(name)!.killAll();
  hosts.delete(name);
  const left = [...hosts.values()];
  entry = left[0]!;
  await untilKeptFor(/cannot be pulled again/);
  renameSync(withdrawn, served);
  await formed(left, 150_000);
  await runs(entry, template_id);
}

test(
  "hosts are replaced without an operator, but only when nothing is lost",
  { timeout: scaled(600_000) },
  async () => {
    await replaceHostsUnderCompose();
    await loseHolderOfPulledImage();
  },
);

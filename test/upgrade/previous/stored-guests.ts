/** Fills a cluster of three nodes with guests in every state in which they have no process. */
import { expect } from "vitest";
import type { Row } from "../../support/daemon.ts";
import { Customer } from "../../support/projects.ts";
import type { Fleet } from "../fleet.ts";

const MIB = 1024 ** 2;

/** Requests a line from the process that `writeNotes` has left: its text, and a count. */
export const ASK = 'busybox timeout 60 sh -c "echo > /dev/shm/ask; cat /dev/shm/answer"';

const writeNotes = (text: string): string => `
  echo ${text} in memory > /dev/shm/note
  echo ${text} on disk > /root/note
  [ ! -d /data ] || echo ${text} on the volume > /data/note
  cd /dev/shm; busybox mkfifo ask answer
  (n=0; while :; do read line < ask && n=$((n + 1)) && echo ${text} $n > answer; done) >/dev/null 2>&1 &
  ${ASK}`;

export const act = (caller: Customer, sandbox: string, action: string, body: Row = {}) =>
  caller.json("POST", `/v1/sandboxes/${sandbox}/${action}`, body);

export const mount = (name: string): Row => ({ volumes: [{ name, path: "/data" }] });

async function createVolume(caller: Customer, name: string, node = "n0", more: Row = {}) {
  await caller.json("POST", "/v1/volumes", { name, node, size_bytes: 16 * MIB, ...more });
  return { node, ...mount(name) };
}

/** Starts a sandbox that has its name in memory, on its disk and volume, and in a process. */
async function start(caller: Customer, name: string, request: Row = {}): Promise<void> {
  await caller.json("POST", "/v1/sandboxes", { template_id: "web", name, ...request });
  expect(await caller.shell(name, writeNotes(name))).toBe(`${name} 1\n`);
}

async function createCallers(fleet: Fleet) {
  const ops = await Customer.operator(fleet.nodes[0]!);
  fleet.token = ops.token;
  for (const [name, max_sandboxes] of Object.entries({ acme: 9, zeta: 1 })) {
    await ops.json("POST", "/v1/projects", { name, max_sandboxes, image_paths: [fleet.dir] });
  }
  return {
    ops,
    acme: await ops.issue({ role: "write", project: "acme" }),
    sdk: await ops.issue({ role: "use", project: "acme", templates: ["web*"] }),
    zeta: await ops.issue({ role: "write", project: "zeta" }),
  };
}
export type Callers = Awaited<ReturnType<typeof createCallers>>;

async function createTemplates(fleet: Fleet, { ops, acme, zeta }: Callers): Promise<void> {
  const create = async (caller: Customer, display_name: string, more: Row) => {
    const request = await fleet.request(display_name);
    const envs = [{ key: "GREETING", value: "hello" }];
    const container_overrides = { ...request.container_overrides, envs };
    const body = { ...request, display_name, container_overrides, ...more };
    expect(await caller.job("/v1/templates/from-image", body)).toMatchObject({ status: "READY" });
  };
  // Without a probe, sandboxes continue from their node's base snapshot.
  const onDemand = {
    on_demand: true,
    copies: 1,
    exposed_ports: [],
    container_overrides: { resources: { cpu: "1000m", mem: "128Mi" } },
  };
  await Promise.all([create(ops, "web", {}), create(acme, "private", {})]);
  await create(ops, "lazy", onDemand);
  await create(zeta, "common", onDemand);
  await zeta.json("PUT", "/v1/templates/common/sharing", { shared: true });
  await acme.json("PUT", "/v1/templates/private/durable", { durable: true });
  await ops.json("PUT", "/v1/tags/web:v1.0", { template_id: "web" });
}

async function storeLayered({ acme }: Callers): Promise<void> {
  await start(acme, "twice", {
    ...(await createVolume(acme, "data")),
    env: { COLOUR: "green" },
    labels: { app: "web" },
    limits: { disk_bytes_per_s: 20 * MIB, network_bytes_per_s: 5 * MIB },
    network: { allow_internet_access: false, allow_out: ["192.0.2.0/24"] },
  });
  await acme.shell("twice", "echo monday > /data/day");
  await acme.json("POST", "/v1/volumes/data/snapshots", { name: "monday" });
  await acme.json("POST", "/v1/volumes/data/resize", { size_bytes: 32 * MIB });
  await act(acme, "twice", "pause");
  await act(acme, "twice", "resume");
  await acme.shell("twice", "echo tuesday > /data/day; echo second layer > /dev/shm/second");
  await act(acme, "twice", "pause");
}

async function storeForked({ acme, sdk }: Callers) {
  await start(sdk, "origin");
  const snapshot = String((await act(acme, "origin", "snapshots"))["snapshot_id"]);
  const delivery = await acme.job(`/v1/snapshots/${snapshot}/nodes`, { nodes: ["n1"] });
  expect(delivery).toMatchObject({ status: "READY" });
  const [copy] = (await act(sdk, "origin", "fork"))["items"] as { sandbox: Row }[];
  const fork = String(copy?.sandbox["sandbox_id"]);
  for (const sandbox of ["origin", fork]) {
    await sdk.shell(sandbox, `echo only in ${sandbox} > /dev/shm/second`);
    await act(sdk, sandbox, "pause");
  }
  return { snapshot, fork };
}

/** @returns the node of these sandboxes, which has only the chunks that they have read */
async function storeOnDemand({ ops }: Callers): Promise<string> {
  const { desired_nodes: holders } = await ops.json("GET", "/v1/templates/lazy");
  const node = (holders as string[]).includes("n1") ? "n0" : "n1";
  for (const name of ["reader", "resized"]) {
    await start(ops, name, { template_id: "lazy", ...(await createVolume(ops, name, node)) });
    if (name === "resized") await act(ops, name, "resize", { cpus: 2, memory: "256Mi" });
    await act(ops, name, "pause");
  }
  return node;
}

/** Two of each on n2: the first is used while that node runs, and the second after its loss. */
async function storeDurable({ ops, acme }: Callers): Promise<void> {
  for (const name of ["durable", "orphan"]) {
    await start(acme, name, { durable: true, ...(await createVolume(acme, name, "n2")) });
    await act(acme, name, "pause");
  }
  for (const name of ["ledger", "journal"]) {
    await start(ops, name, await createVolume(ops, name, "n2", { copies: 2 }));
    await ops.json("DELETE", `/v1/sandboxes/${name}`);
    // Waits for the copy.
    await ops.json("PUT", `/v1/volumes/${name}/copies`, { copies: 2 });
  }
}

async function storeOthers({ ops, zeta }: Callers): Promise<void> {
  await start(ops, "sleeper", { sleep_after_s: 10, ...(await createVolume(ops, "nap")) });
  await start(zeta, "stopped", await createVolume(zeta, "still"));
  await act(zeta, "stopped", "stop", { grace_s: 0 });
  await start(ops, "cold");
  await act(ops, "cold", "pause", { mode: "filesystem" });
  await start(ops, "moved", await createVolume(ops, "luggage"));
  await act(ops, "moved", "move", { node: "n1" });
  await act(ops, "moved", "pause");
}

export async function storeGuests(fleet: Fleet) {
  const callers = await createCallers(fleet);
  await createTemplates(fleet, callers);
  await fleet.agree();
  const [onDemandNode] = await Promise.all([storeOnDemand(callers), storeOthers(callers)]);
  await Promise.all([storeLayered(callers), storeDurable(callers)]);
  const forked = await storeForked(callers);
  const sleeper = () => callers.ops.json("GET", "/v1/sandboxes/sleeper");
  await expect.poll(sleeper).toHaveProperty("asleep_since");
  await fleet.agree();
  return { callers, onDemandNode, ...forked };
}

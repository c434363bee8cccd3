/** Faults of hosts: a full disk, a wrong clock, a stopped process. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { TestCluster } from "../support/cluster.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { WrongClock } from "../support/wrong-clock.ts";

const WAIT_MS = 90_000;
/** The node with the wrong clock, and the node with the small disk. */
const [GOOD, CLOCK, DISK] = [0, 1, 2] as const;
const DISK_BYTES = 192 * 1024 * 1024;
let dir: string;
let disk: SmallDisk;
let clock: WrongClock;
let cluster: TestCluster;
let images = 0;

async function freshRequest(bytes = 300_000): Promise<Row> {
  const name = `image-${++images}`;
  const file = { path: "data", type: "file" as const, content: randomBytes(bytes) };
  await assembleOciLayout(join(dir, name), { layers: [{ entries: [file] }], tag: "demo" });
  return { source_image_ref: `oci:${join(dir, name)}:demo`, writable_layer_size: "1Mi" };
}

const node = (index: number): TestDaemon => cluster.node(index);
const warned = (index: number, code: string, of: number) =>
  cluster.until(
    index,
    `node ${index} to warn of ${code} with node ${of}`,
    ({ warnings }) =>
      warnings.some((one) => one.code === code && one.node_id === TestCluster.nodeId(of)),
    WAIT_MS,
  );
const logged = (index: number, text: string) =>
  waitFor(`node ${index} to log "${text}"`, () => node(index).output.includes(text), WAIT_MS);

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-faults-"));
  [disk, clock] = await Promise.all([SmallDisk.make(DISK_BYTES), WrongClock.make()]);
  const around = [{}, { env: clock.env }, { dataDir: disk.path }];
  cluster = await TestCluster.make(3, ["--session-term", "3"], (index) => around[index] ?? {});
  await cluster.until(GOOD, "three voters", ({ quorum }) => quorum.voters.length === 3, WAIT_MS);
});

afterAll(async () => {
  await cluster.remove();
  await Promise.all([disk.remove(), clock.remove(), rm(dir, { recursive: true, force: true })]);
});

describe("a full disk", () => {
  /** The node refuses changes with the reason, while the others continue. */
  async function fillDisk(): Promise<void> {
    const job = await node(GOOD).submit(await freshRequest());
    const { template_id } = await node(GOOD).ended(job.job_id, WAIT_MS);
    await waitFor("the small disk to hold it", async () => {
      const { status } = await node(DISK).request("POST", "/v1/resolve", { template_id });
      return status === 200;
    });
    await disk.fill();
    const later = await node(GOOD).submit({ ...(await freshRequest()), display_name: "later" });
    await logged(DISK, "the catalog cannot be written; reads continue");
    const ready = await node(DISK).fetch(node(DISK).url, "/readyz?verbose");
    expect(ready.status).toBe(503);
    expect(await ready.text()).toMatch(/No space left|ENOSPC/);
    const refused = await node(DISK).request(
      "POST",
      "/v1/templates/from-image",
      await freshRequest(),
    );
    expect(refused.status).toBeGreaterThanOrEqual(500);
    expect(refused.body["code"]).toMatch(/catalog_degraded|disk_space_low/);
    const resolved = await node(DISK).request("POST", "/v1/resolve", { template_id });
    expect(resolved.status).toBe(200);
    // The others have a majority. To them this member only falls behind.
    await waitFor("the others to hold the later one", async () => {
      const { body } = await node(GOOD).request("GET", `/v1/templates/${later.template_id}`);
      const replicas = (body["replicas"] ?? []) as Row[];
      return replicas.filter((replica) => replica["status"] === "READY").length >= 2;
    });
    await cluster.until(GOOD, "node 2 to be behind", ({ members }) =>
      members.some((one) => one.node_id === TestCluster.nodeId(DISK) && one.in_sync === false),
    );
  }

  /** The node notices the free space, and catches up. */
  async function freeDisk(): Promise<void> {
    await disk.free();
    await logged(DISK, "the catalog can be written again");
    await waitFor("node 2 to be ready", async () => {
      return (await node(DISK).request("GET", "/readyz")).status === 200;
    });
    await cluster.inSync([GOOD, CLOCK, DISK], WAIT_MS);
    await waitFor(
      "the later template to be there too",
      async () => {
        const { body } = await node(DISK).request("GET", "/v1/templates/later");
        const replicas = (body["replicas"] ?? []) as Row[];
        return replicas.filter((replica) => replica["status"] === "READY").length === 3;
      },
      WAIT_MS,
    );
  }

  it("stops only its own node's changes, until it has space again", async () => {
    await fillDisk();
    await freeDisk();
  });
});

describe("a disk with too little space for a build", () => {
  it("makes its node leave the job to another one", async () => {
    await disk.fill(8_000_000);
    const full = TestCluster.nodeId(DISK);
    // The leader depends on the template's random id: this node leads one in three.
    for (let turn = 0, left: unknown; left === undefined; turn++) {
      expect(turn).toBeLessThan(40);
      const request = { ...(await freshRequest(3_000_000)), distribution_scope: ["node-0"] };
      const { job_id } = await node(GOOD).submit(request);
      const job = await node(GOOD).ended(job_id, WAIT_MS);
      expect(job, job.error_message).toMatchObject({ status: "READY" });
      expect(job["worked_by"]).not.toBe(full);
      left = job["no_room_on"];
      if (left === undefined) continue;
      expect(left).toEqual([full]);
      expect((await node(GOOD).log(job_id)).join()).toMatch(/left to another node: .* are needed/);
    }
    await disk.free();
  });
});

describe("a wrong clock", () => {
  it("is reported on both sides when it jumps, and fails no job", async () => {
    await clock.jump("+2h");
    const both = Promise.all([
      warned(CLOCK, "clock_skew", GOOD),
      warned(GOOD, "clock_skew", CLOCK),
    ]);
    // This node leads one job in three, by chance. The default deadline of a job is one hour.
    const workers = new Set<unknown>();
    for (let turn = 0; turn < 80 && !workers.has(TestCluster.nodeId(CLOCK)); turn++) {
      const job = await node(turn % 2 === 0 ? GOOD : CLOCK).submit(await freshRequest());
      const ended = await node(GOOD).ended(job.job_id, WAIT_MS);
      expect(ended, ended.error_message).toMatchObject({ status: "READY" });
      if (turn % 2 === 0) workers.add(ended["worked_by"]);
    }
    expect([...workers]).toContain(TestCluster.nodeId(CLOCK));
    await both;
    const view = await node(CLOCK).cli(["cluster", "status"]);
    expect(view.stdout).toMatch(/WARNING node-0: the clocks are 7200 s apart: it is .* NTP/s);
    await logged(GOOD, "the clocks are 7200 s apart");
    await clock.jump("+0");
    await cluster.until(
      CLOCK,
      "the warnings to end",
      ({ warnings }) => warnings.length === 0,
      WAIT_MS,
    );
    await cluster.inSync([GOOD, CLOCK, DISK], WAIT_MS);
  });

  it("prevents a node from joining, and both nodes log the difference", async () => {
    const early = await WrongClock.make("-1h");
    const index = await cluster.addStandalone([], { env: early.env });
    const token = await cluster.token(GOOD);
    const { status, body } = await node(index).request("POST", "/v1/cluster/join", { token });
    expect({ status, body }).toMatchObject({ status: 409, body: { code: "clock_skew" } });
    expect(body["detail"]).toMatch(/the clocks are 3(600|599|601) s apart/);
    await logged(GOOD, "a node was refused admission");
    await early.jump("+0");
    await cluster.join(index);
    expect(await node(index).cli(["cluster", "leave"])).toMatchObject({ code: 0 });
    await node(index).stop();
    await early.remove();
  });
});

describe("a peer that does not respond", () => {
  it("is declared dead, delays nobody, and logs that it was stopped", async () => {
    const token = await cluster.token(CLOCK);
    node(CLOCK).signal("SIGSTOP");
    try {
      const loner = await cluster.addStandalone();
      const joining = node(loner).request("POST", "/v1/cluster/join", { token });
      await cluster.until(
        GOOD,
        "it to be found dead",
        ({ members }) => members.some((one) => one.node_id === "node-1" && one.liveness === "dead"),
        WAIT_MS,
      );
      const view = await node(GOOD).cli(["doctor"]);
      expect(view).toMatchObject({ code: 1 });
      expect(view.stdout).toContain("node-1 is dead since");
      const response = await joining;
      expect(response).toMatchObject({ status: 503, body: { code: "peer_unreachable" } });
      expect(response.body["detail"]).toContain(TestCluster.address(CLOCK));
      const made = await node(GOOD).request("POST", "/v1/cluster/join-tokens", {});
      expect(made.status).toBe(201);
    } finally {
      node(CLOCK).signal("SIGCONT");
    }
    await logged(CLOCK, "this node was suspended");
    await cluster.inSync([GOOD, CLOCK, DISK], WAIT_MS);
  });
});

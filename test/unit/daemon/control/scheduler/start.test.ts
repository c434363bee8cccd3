import { describe, expect, it } from "vitest";
import { AppError, type Clock } from "../../../../../src/domain/index.ts";
import { simulateScheduler, type SimulatedMember } from "../../../../support/scheduler.ts";
import { realClock } from "../../../../support/storage.ts";

const GIB = 2 ** 30;
const many = (count: number, member: SimulatedMember = {}) =>
  Array<SimulatedMember>(count).fill(member);
const full = { load: { free_bytes: 0 }, error: new AppError("no_capacity", "no memory") };

async function spread(members: readonly SimulatedMember[], count: number): Promise<number[]> {
  const { run, sent } = await simulateScheduler(members);
  for (let turn = 0; turn < count; turn++) await run();
  return members.map((_, index) => sent.get(`n${index}`) ?? 0);
}

describe("starts on any node", () => {
  it("are spread evenly, also if all come before any node has reported one", async () => {
    const { run, sent } = await simulateScheduler(many(3));
    await Promise.all(Array.from({ length: 300 }, () => run()));
    expect(Math.max(...sent.values())).toBeLessThan(110);
  });

  it.each([
    ["a quarter of the processors", { cpu_count: 2 }],
    ["a quarter of the free memory", { free_bytes: 15 * GIB }],
  ])("give a node with %s a fifth of the sandboxes", async (_name, load) => {
    const [small = 0] = await spread([{ load }, {}], 200);
    expect(Math.abs(small - 40)).toBeLessThan(4);
  });

  it("avoid a node that other work keeps busy, or that is starting sandboxes", async () => {
    expect(await spread([{ load: { busy_cpus: 30 } }, {}], 20)).toEqual([0, 20]);
    expect(await spread([{ load: { starting: 15 } }, {}], 20)).toEqual([0, 20]);
  });

  it.each<[string, SimulatedMember]>([
    ["down", { isDown: true }],
    ["drained", { fact: { drained: true } }],
    ["without the template", { lacksReplica: true }],
    ["without memory", full],
    ["whose driver does not respond", { fact: { driver_error: "timed out" } }],
  ])("find the one good node among 40 that are %s", async (_name, bad) => {
    expect(await spread([...many(40, bad), {}], 5)).toEqual([...Array<number>(40).fill(0), 5]);
  });

  it("go to a full node whose idle sandboxes can sleep, but rather to free memory", async () => {
    const reclaims = { load: { free_bytes: 0, reclaimable_bytes: 4 * GIB } };
    expect(await spread([full, reclaims], 20)).toEqual([0, 20]);
    expect(await spread([reclaims, {}], 20)).toEqual([0, 20]);
  });

  it("do not wait for a node that hangs", async () => {
    const hasty: Clock = { ...realClock, after: (_ms, callback) => realClock.after(0, callback) };
    const { run } = await simulateScheduler([{ hangs: true }, {}], hasty);
    expect(await run()).toMatchObject({ node_id: "n1" });
  });

  it("leave out a node whose starts fail, although it has the lowest load", async () => {
    const stopped: Clock = { ...realClock, monotonic: () => 0 };
    const members = [{ error: new AppError("restore_failed") }, {}, {}];
    const { run, sent } = await simulateScheduler(members, stopped);
    for (let turn = 0; turn < 40; turn++) await run();
    expect(sent.get("n0")).toBe(1);
  });

  it.each([
    ["restore_failed", 3],
    ["wire_invalid", 1],
    ["sandbox_already_exists", 1],
    ["disk_space_low", 6],
    ["size_unavailable", 6],
  ] as const)("end with %s after %i of 6 nodes", async (code, tries) => {
    const { run, sent } = await simulateScheduler(many(6, { error: new AppError(code) }));
    await expect(run()).rejects.toMatchObject({ code });
    expect([...sent.values()]).toEqual(Array(tries).fill(1));
  });
});

describe("a start", () => {
  it("stays on the asked node, however busy, until that refuses", async () => {
    const busy = await simulateScheduler([{ load: { vcpus: 500 } }, {}]);
    expect(await busy.run({})).toMatchObject({ node_id: "n0" });
    const { run } = await simulateScheduler([full, {}]);
    expect(await run({})).toMatchObject({ node_id: "n1" });
    await expect(run({ node: "self" })).rejects.toBe(full.error);
  });

  it("goes to a node with the labels and capabilities that it needs", async () => {
    const gpu = { labels: { gpu: "yes", zone: "a" } };
    const pausing = { driver_capabilities: ["pause"] };
    const members = [
      { fact: { labels: { gpu: "no", zone: "a" } } },
      { fact: gpu },
      { fact: pausing },
    ];
    const { run } = await simulateScheduler(members);
    expect(await run({ node_labels: gpu.labels })).toMatchObject({ node_id: "n1" });
    expect(await run({ node: "any", on_timeout: "pause" })).toMatchObject({ node_id: "n2" });
    expect(await run({}, { capabilities: ["pause"] })).toMatchObject({ node_id: "n2" });
    await expect(run({ node_labels: { constructor: "" } })).rejects.toThrow("lacks the label");
  });

  it("goes to the node of its volumes, which must be one node", async () => {
    const { run } = await simulateScheduler(
      many(3, { fact: { driver_capabilities: ["volumes"] } }),
    );
    const on = (...names: string[]) => names.map((name) => ({ name, path: `/${name}` }));
    expect(await run({ volumes: on("n2") })).toMatchObject({ node_id: "n2" });
    for (const request of [{ volumes: on("n1", "n2") }, { volumes: on("n2"), node: "n1" }]) {
      await expect(run(request)).rejects.toMatchObject({ code: "volume_elsewhere" });
    }
  });

  it("prefers the node with most of its shared volumes, and does without that node", async () => {
    const fact = { driver_capabilities: ["volumes", "guest_access"] };
    const drained = { fact: { ...fact, drained: true } };
    const { run } = await simulateScheduler([...many(3, { fact }), drained]);
    const on = (...names: string[]) => names.map((name) => ({ name, path: `/${name}` }));
    expect(await run({ mounts: on("n1-a", "n2-a", "new", "n2-b") })).toMatchObject({
      node_id: "n2",
    });
    expect(await run({ mounts: on("n2-a"), node: "n1" })).toMatchObject({ node_id: "n1" });
    expect(await run({ mounts: on("n3-a") })).toMatchObject({ node_id: "n0" });
  });

  it("that no node takes says why for each, and can be retried if one is only full", async () => {
    const members = [{ lacksReplica: true }, { isDown: true }, { fact: { drained: true } }, full];
    const { run } = await simulateScheduler(members);
    const error = (await run().catch((thrown: unknown) => thrown)) as AppError;
    expect(error.code).toBe("no_capacity");
    expect(error.message).toMatch(
      /^cannot start a sandbox of tpl-1: node n3 has no memory.*; node n2 is drained; node n1 is down; node n0 has no ready replica$/,
    );
  });

  it("is not sent when its client has left", async () => {
    const { run, sent } = await simulateScheduler(many(2));
    await expect(run(undefined, {}, { signal: AbortSignal.abort() })).rejects.toThrow();
    expect(sent.size).toBe(0);
  });
});

describe("starts of an on-demand template", () => {
  const cold = { isCold: true };

  it("go to the node that has the chunks, among 40 that have none", async () => {
    expect(await spread([...many(40, cold), {}], 10)).toEqual([...Array<number>(40).fill(0), 10]);
  });

  it("spill over to other nodes when that node is much busier, full or down", async () => {
    const [warm = 0, other = 0] = await spread([{}, cold], 100);
    expect(warm - other).toBeGreaterThan(10);
    expect(other).toBeGreaterThan(35);
    expect(await spread([full, cold], 3)).toEqual([0, 3]);
    expect(await spread([{ isDown: true }, cold], 3)).toEqual([0, 3]);
  });

  it("go last to a node whose driver has to download the whole image", async () => {
    const whole = { ...cold, fact: { driver_capabilities: ["runs_guests"] } };
    expect(await spread([whole, cold], 30)).toEqual([0, 30]);
    expect(await spread([whole, { isDown: true }], 1)).toEqual([1, 0]);
  });
});

describe("starts in a cluster with KVM and emulation", () => {
  const kvm = { fact: { versions_extra: { accelerator: "kvm" } } };
  const emulator = { fact: { versions_extra: { accelerator: "tcg" } } };
  const guest_support = { cpu_models: [], unloadable_qemu: [], waits_for_kvm: true };
  const waiting = { fact: { ...kvm.fact, guest_support } };
  const place = async (members: SimulatedMember[], request = {}, options = {}) =>
    (await (await simulateScheduler(members)).run(request, options)).node_id;

  it("go to KVM, however busy it is, and whichever node is asked or preferred", async () => {
    const members = [...many(20, emulator), { ...kvm, load: { busy_cpus: 30 } }];
    expect((await spread(members, 5)).at(-1)).toBe(5);
    expect(await place(members)).toBe("n20");
    expect(await place(members, {}, { preferredNode: "n3" })).toBe("n20");
  });

  it("are emulated if the request names the node, or no node with KVM can take them", async () => {
    expect(await place([kvm, emulator], { node: "n1" })).toBe("n1");
    expect(await place([emulator, kvm], { node: "self" })).toBe("n0");
    expect(await place([{ ...kvm, ...full }, emulator], { node: "any" })).toBe("n1");
    const busy = { ...emulator, load: { busy_cpus: 30 } };
    expect(await place([busy, emulator, { ...kvm, isDown: true }])).toBe("n0");
  });

  it("leave out a node that waits for KVM, and say so", async () => {
    expect(await spread([waiting, waiting, emulator], 5)).toEqual([0, 0, 5]);
    await expect(place([kvm, waiting], { node: "n1" })).rejects.toMatchObject({
      code: "driver_unavailable",
      message: expect.stringContaining("node n1 waits for KVM"),
    });
  });
});

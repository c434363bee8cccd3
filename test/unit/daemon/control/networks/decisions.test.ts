/** A member's way out, a network's use, and what a start sends to its node. */
import { describe, expect, onTestFinished, test } from "vitest";
import {
  type AccessDeps,
  MemberAccess,
} from "../../../../../src/daemon/control/networks/member-access.ts";
import { NetworkIndex } from "../../../../../src/daemon/control/networks/network-index.ts";
import { planNetworks } from "../../../../../src/daemon/control/networks/network-starts.ts";
import { assertNetworkUnused } from "../../../../../src/domain/sandbox/network-use.ts";
import {
  type Caller,
  type NetworkRecord,
  type SandboxInfo,
  type SandboxRequest,
  toGuestSpec,
  withOwnRules,
  withStartAccess,
  withWayOut,
} from "../../../../../src/domain/index.ts";
import { upgradeSandbox } from "../../../../../src/migrations/sandboxes/sandbox-forms.ts";
import { createQueues, untilIdle } from "../../../../support/work.ts";

const CLOSED = { allow_internet_access: false };
const SOME = { deny_out: ["203.0.113.0/24"] };
const USER: Caller = { actor: "user", role: "use", token_id: "t1" };
const IDENTITY = { sandbox_id: "box", created_at: "2026-01-01T00:00:00Z", node_id: "a" };
const BOX: SandboxInfo = {
  ...IDENTITY,
  template_id: "tpl",
  status: "RUNNING",
  labels: { "templatecenter.docker": "" },
  ports: {},
  timings: {},
};

/** Has `BOX` as its member. Only `inner` is internal. */
const makeNetwork = (name: string): NetworkRecord => ({
  network_id: name,
  name,
  subnet: "10.88.0.0/24",
  internal: name === "inner",
  labels: {},
  members: [{ ...IDENTITY, aliases: [], address: "10.88.0.2" }],
  created_at: "",
  created_by: "",
});

const isCutOff = (spec: SandboxRequest) => toGuestSpec(spec).isolated;

function openMember(spec: SandboxRequest, networks: readonly string[], info = BOX) {
  const row = { info, spec };
  /** The memberships as the voters have them. */
  const joined = new Set(networks);
  const [index, queues] = [new NetworkIndex(), createQueues()];
  const follow = (key: string) => index.set(key, joined.has(key) ? makeNetwork(key) : undefined);
  networks.forEach(follow);
  const access = new MemberAccess({
    queues,
    records: { read: async () => undefined } as unknown as AccessDeps["records"],
    packets: { index, follow, watchSandboxes: () => () => undefined },
    sandboxes: {
      list: () => [info],
      findRow: () => row,
      findProject: () => undefined,
      changeAccess: (_id, work) =>
        work({
          ...row,
          store: async (next, fields) => {
            row.spec = next;
            row.info = { ...row.info, ...fields };
          },
        }),
    },
  });
  return {
    row,
    joined,
    access,
    join: (key: string) => access.change("box", "join", key, async () => joined.add(key)),
    leave: (key: string) => access.change("box", "leave", key, async () => joined.delete(key)),
    repair: async () => {
      const queue = access.start();
      onTestFinished(() => queue.stop());
      await untilIdle(queues);
    },
  };
}

describe("a member's way out", () => {
  const started = withStartAccess({}, { default_network: false }, undefined);
  const opened = withWayOut(started, true);

  test.each([undefined, SOME, CLOSED])(
    "follows its networks, and keeps the rules %j",
    async (network) => {
      const { row, join, leave } = openMember(
        withStartAccess({}, { default_network: false, network }, undefined),
        [],
      );
      await join("inner");
      expect(isCutOff(row.spec)).toBe(true);
      await join("outer");
      await join("second");
      await leave("outer");
      expect(row.spec).toEqual({ default_network: false, cube_network_config: network });
      await leave("second");
      expect(isCutOff(row.spec)).toBe(true);
    },
  );

  test.each([true, undefined])("stays with default_network %s", async (default_network) => {
    const { row, leave } = openMember({ default_network }, ["outer"]);
    await leave("outer");
    expect(isCutOff(row.spec)).toBe(false);
  });

  test("is closed after a write whose result is unknown, until the repair", async () => {
    const fail = () => Promise.reject(new Error("no quorum"));
    const [leaving, joining] = [openMember(opened, ["outer"]), openMember(started, [])];
    await expect(leaving.access.change("box", "leave", "outer", fail)).rejects.toThrow("quorum");
    await expect(joining.access.change("box", "join", "outer", fail)).rejects.toThrow("quorum");
    expect([leaving.row.spec, joining.row.spec]).toEqual([started, started]);
    await leaving.repair();
    expect(leaving.row.spec).toEqual(opened);
  });

  test("is not opened by an outdated catalog", async () => {
    const { row, joined, repair } = openMember(started, ["outer"]);
    joined.clear();
    await repair();
    expect(row.spec).toEqual(started);
  });

  test("closes when its network is gone, but stays for a fork, which begins in none", async () => {
    const members = [openMember(opened, []), openMember(opened, [], { ...BOX, forked_from: "x" })];
    for (const { repair } of members) await repair();
    expect(members.map(({ row }) => isCutOff(row.spec))).toEqual([true, false]);
  });

  test("does not come from new rules, and lifts no rule that binds the role use", () => {
    const spec = withStartAccess({ cube_network_config: SOME }, { default_network: false }, USER);
    const changed = withOwnRules(spec, { allow_internet_access: true }, USER);
    expect(isCutOff(changed)).toBe(true);
    expect(toGuestSpec(withWayOut(changed, true)).network?.denyOut).toEqual(SOME.deny_out);
  });

  test("keeps the rules that a user has set on a node with 0.3.0", () => {
    expect(isCutOff(withWayOut({ ...started, cube_network_config: CLOSED }, true))).toBe(true);
  });

  test("stays closed in a snapshot, unless the role write asks for the default network", () => {
    expect(isCutOff(withStartAccess(started, {}, undefined))).toBe(true);
    expect(isCutOff(withStartAccess(started, { default_network: true }, USER))).toBe(true);
    expect(isCutOff(withStartAccess(started, { default_network: true }, undefined))).toBe(false);
  });

  test.each([
    ["outer", undefined, [false, true, false]],
    ["outer", CLOSED, [true, true, true]],
    ["inner", CLOSED, [true, true, false]],
    ["inner", { deny_out: ["0.0.0.0/0"] }, [true, true, true]],
    ["inner", SOME, [false, false, false]],
    ["bridge", CLOSED, [true, true, true]],
    ["bridge", undefined, [false, false, false]],
  ])(
    "of a container of 0.3.0 in %s with the rules %j is kept",
    async (NetworkMode, cube_network_config, expected) => {
      const client_data = JSON.stringify({ config: { HostConfig: { NetworkMode } } });
      const { info, spec } = upgradeSandbox({
        info: BOX,
        spec: { client_data, cube_network_config },
      });
      const { row, repair, join, leave } = openMember(
        spec,
        NetworkMode === "bridge" ? [] : [NetworkMode],
        info,
      );
      const seen = [];
      for (const step of [repair, () => leave(NetworkMode), () => join("second")]) {
        await step();
        seen.push(isCutOff(row.spec));
      }
      expect(seen).toEqual(expected);
      expect(row.info).toEqual({ ...BOX, owner: { client: "docker" } });
    },
  );
});

describe("a network", () => {
  const check = (fields: Partial<SandboxInfo>, caller?: Caller) => () =>
    assertNetworkUnused(makeNetwork("outer"), [{ ...BOX, status: "STOPPED", ...fields }], {
      caller,
    });

  test("is not kept by a stopped sandbox, or by one whose command is pending", () => {
    expect(check({})).not.toThrow();
    expect(check({ status: "RUNNING", main: { pending: true } })).not.toThrow();
    expect(check({ token_id: USER.token_id }, USER)).not.toThrow();
  });

  test.each<Partial<SandboxInfo>>([
    { status: "RUNNING" },
    { status: "PAUSED" },
    { status: "STARTING" },
    { unreachable: true },
    { sandbox_id: "other" },
    { created_at: "2027-01-01T00:00:00Z" },
  ])("is in use if its member is listed with %j", (fields) => {
    expect(check(fields)).toThrow("still has sandboxes: box");
  });

  test("is kept by a sandbox that the caller may not change", () => {
    expect(check({ token_id: "t2" }, USER)).toThrow("still has sandboxes: box");
  });
});

describe("a start", () => {
  const nodes = [{ node_id: "a" }, { node_id: "old" }];
  const deps = {
    records: { read: async (_kind: string, key: string) => makeNetwork(key) },
    nodes: {
      all: () => nodes.map((node) => ({ ...node, healthy: true })),
    },
  } as unknown as Parameters<typeof planNetworks>[0];
  const context = { requestId: "", actor: "" };
  const toRequest = (name: string) => ({ template_id: "tpl", networks: [{ name }], network: SOME });

  test("in internal networks gets closed rules only without default_network", async () => {
    expect(await planNetworks(deps, toRequest("inner"), context)).toMatchObject({
      request: { network: CLOSED },
      preferredNode: "a",
    });
    const request = { ...toRequest("inner"), default_network: false };
    expect((await planNetworks(deps, request, context)).request).toEqual(request);
  });
});

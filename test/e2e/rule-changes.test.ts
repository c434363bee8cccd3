/** What each API makes of a request that meets existing rules, at a start and at a later change. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createAddressCheck } from "../../src/daemon/proxy/address-rules.ts";
import {
  type NetworkChange,
  type SandboxInfo,
  formatEgress,
  toGuestNetwork,
} from "../../src/domain/index.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";

const ADDRESSES = { a: "11.0.0.1", b: "11.0.0.2", c: "12.0.0.1" };
const { a: A, b: B, c: C } = ADDRESSES;
const RANGE = "11.0.0.0/24";

const EXISTING = {
  none: {},
  closed: { allow_internet_access: false },
  "only a": { allow_out: [A] },
  "only the range": { allow_out: [RANGE] },
  "not a": { deny_out: [A] },
} satisfies Record<string, NetworkChange>;
type Existing = keyof typeof EXISTING;

let daemon: TestDaemon;
const snapshots = new Map<string, string>();

async function send(method: string, path: string, body?: Row): Promise<Row> {
  const response = await daemon.fetch(daemon.url, path, {
    method,
    headers: { "content-type": "application/json", "x-api-key": "e2b_00" },
    body: body && JSON.stringify(body),
  });
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return text === "" ? {} : (JSON.parse(text) as Row);
}

const readInfo = async (id: string) => (await daemon.get(`/v1/sandboxes/${id}`)) as SandboxInfo;
const start = async (body: Row) =>
  String((await send("POST", "/v1/sandboxes", body))["sandbox_id"]);
const remove = (id: string) => send("DELETE", `/v1/sandboxes/${id}`);
const snapshot = async (id: string) =>
  String((await send("POST", `/v1/sandboxes/${id}/snapshots`, {}))["snapshot_id"]);

/** Names the addresses that the sandbox's rules allow, such as "ac". */
async function readReach(id: string): Promise<string> {
  const { network, inherited_network } = await readInfo(id);
  const isAllowed = createAddressCheck(
    { mode: "open", allow: [], deny: [], hosts: [] },
    toGuestNetwork(network, false, inherited_network).network,
  );
  return Object.entries(ADDRESSES)
    .flatMap(([name, address]) => (isAllowed({ address, port: 443 }) ? name : []))
    .join("");
}

const toFlags = (change: NetworkChange): string[] => [
  ...(change.allow_out ?? []).flatMap((rule) => ["--allow-out", rule]),
  ...(change.deny_out ?? []).flatMap((rule) => ["--deny-out", rule]),
  ...(change.remove ?? []).flatMap((rule) => ["--remove-rule", rule]),
  ...(change.replace === true ? ["--open"] : []),
  ...(change.allow_internet_access === true ? ["--allow-internet-access"] : []),
  ...(change.allow_internet_access === false ? ["--no-allow-internet-access"] : []),
];

interface Api {
  start(template: string, change: NetworkChange): Promise<string>;
  change(id: string, change: NetworkChange): Promise<unknown>;
}

const APIS: Record<string, Api> = {
  cli: {
    start: async (template, change) =>
      (await cli(daemon, `sandbox run -q ${template}`, ...toFlags(change))).trim(),
    change: (id, change) => cli(daemon, `sandbox network ${id}`, ...toFlags(change)),
  },
  v1: {
    start: (template_id, network) => start({ template_id, network }),
    change: (id, change) => send("PUT", `/v1/sandboxes/${id}/network`, change),
  },
  e2b: {
    // As in older SDKs, a start always has allow_internet_access.
    async start(templateID, { allow_internet_access = true, allow_out, deny_out }) {
      const network = { allowOut: allow_out, denyOut: deny_out };
      const body = { templateID, timeout: 600, allow_internet_access, network };
      return String((await send("POST", "/e2b/sandboxes", body))["sandboxID"]);
    },
    change: (id, { allow_internet_access, allow_out: allowOut, deny_out: denyOut }) =>
      send("PUT", `/e2b/sandboxes/${id}/network`, { allow_internet_access, allowOut, denyOut }),
  },
};

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  for (const [name, network] of Object.entries(EXISTING)) {
    const id = await start({ template_id: "web", network });
    snapshots.set(name, await snapshot(id));
    await remove(id);
  }
});
afterAll(() => daemon.remove());

/** What the sandbox reaches after a start, after a later change, and after both in E2B's dialect. */
const CASES: [Existing, NetworkChange, atStart: string, later: string, e2b?: string][] = [
  ["closed", { deny_out: [B] }, "", "", ""],
  ["closed", { allow_out: [B] }, "b", "b", "b"],
  ["closed", { allow_internet_access: true }, "abc", "abc", ""],
  ["closed", { replace: true, deny_out: [B] }, "ac", "ac"],
  ["none", { allow_out: [A] }, "a", "a", "abc"],
  ["none", { allow_out: [A], deny_out: [RANGE] }, "ac", "ac", "ac"],
  ["only a", { allow_out: [B] }, "b", "ab", "ab"],
  ["only a", { deny_out: [A] }, "", "", ""],
  ["only a", { allow_internet_access: false }, "", "", ""],
  ["only the range", { deny_out: [B] }, "a", "a", "a"],
  ["not a", { deny_out: [C] }, "b", "b", "b"],
  ["not a", { allow_out: [RANGE] }, "b", "b", "bc"],
  ["not a", { allow_internet_access: true }, "bc", "bc", "bc"],
  ["not a", { remove: [A] }, "abc", "abc"],
];

describe.each(Object.entries(APIS))("through %s", (name, api) => {
  const cases = CASES.flatMap(([existing, change, atStart, later, e2b]) => {
    if (name !== "e2b") return [{ existing, change, expected: [atStart, later] }];
    return e2b === undefined ? [] : [{ existing, change, expected: [e2b, e2b] }];
  });

  it.each(cases)(
    "$existing and $change reach $expected",
    async ({ existing, change, expected }) => {
      const id = await api.start(snapshots.get(existing)!, change);
      const atStart = await readReach(id);
      await APIS["v1"]!.change(id, { ...EXISTING[existing], replace: true });
      await api.change(id, change);
      expect([atStart, await readReach(id)]).toEqual(expected);
      await remove(id);
    },
  );
});

it("a lone allow list denies the rest in CubeSandbox's dialect", async () => {
  const body = { templateID: "web", network: { allowOut: [A] } };
  const id = String((await send("POST", "/cubeapi/sandboxes", body))["sandboxID"]);
  expect(await readReach(id)).toBe("a");
  await remove(id);
});

it("E2B's clients take back their own rules, and never those of the template", async () => {
  const id = await APIS["e2b"]!.start(snapshots.get("not a")!, { allow_internet_access: false });
  await APIS["e2b"]!.change(id, {});
  expect(await readReach(id)).toBe("bc");
  await remove(id);
});

it("forks, commits and builds keep the rules, and add those of their requests", async () => {
  const original = await start({ template_id: snapshots.get("not a") });
  const { items } = await send("POST", `/v1/sandboxes/${original}/fork`, {});
  const [{ sandbox: fork }] = items as [{ sandbox: SandboxInfo }];
  expect(await readReach(fork.sandbox_id)).toBe("bc");
  const make = async (path: string, body: Row) => {
    const job = await send("POST", `/v1/templates/${path}`, body);
    expect(await daemon.ended(String(job["job_id"]))).toMatchObject({ status: "READY" });
    return String(job["template_id"]);
  };
  const create_request = { cube_network_config: { deny_out: [B] } };
  const committed = await make("commit", { sandbox_id: original, create_request });
  const sizes = { cpu: "1000m", memory: "128Mi", writable_layer_size: "64Mi" };
  const built = await make("build", { stages: [{ template: committed, steps: [] }], ...sizes });
  for (const template_id of [committed, built])
    expect(await readReach(await start({ template_id })), template_id).toBe("c");
});

describe("HTTP rules and the proxy", () => {
  const [RULES, PROXY] = ["deny a.test/admin/*; allow a.test; deny *", "http://proxy.test:3128/"];
  const toRuleFlags = (rules: string) => rules.split("; ").flatMap((rule) => ["--http", rule]);
  const present = [...toRuleFlags(RULES), "--proxy", PROXY];
  const read = async (id: string) => {
    const { rules, proxy } = formatEgress((await readInfo(id)).egress);
    return [rules, proxy];
  };
  let [running, saved] = ["", ""];

  beforeAll(async () => {
    running = (await cli(daemon, "sandbox run -q web", ...present)).trim();
    saved = await snapshot(running);
  });

  it.each([
    [["--http", "deny b.test"], `deny b.test; ${RULES}`, PROXY],
    [["--http", "allow b.test"], "deny a.test/admin/*; allow b.test; allow a.test; deny *", PROXY],
    [toRuleFlags("allow a.test/*; deny *"), "deny a.test/admin/*; allow a.test/*; deny *", PROXY],
    [["--proxy", "http://other.test:1"], RULES, "http://other.test:1/"],
    [["--clear-http", "--http", "deny b.test"], "deny b.test", ""],
  ])("%j leave %s, and the proxy %j", async (flags, ...expected) => {
    const started = (await cli(daemon, `sandbox run -q ${saved}`, ...flags)).trim();
    await cli(daemon, `sandbox egress ${running} --clear`, ...present);
    await cli(
      daemon,
      `sandbox egress ${running}`,
      ...flags.map((flag) => flag.replace("r-http", "r")),
    );
    expect([await read(started), await read(running)]).toEqual([expected, expected]);
    await remove(started);
  });

  it("stay when E2B's client changes network rules, or the headers that it has set", async () => {
    await cli(daemon, `sandbox egress ${running} --clear`, ...present);
    const update = (body: Row) => send("PUT", `/e2b/sandboxes/${running}/network`, body);
    await update({ denyOut: [A] });
    await update({ rules: { "b.test": [{ transform: { headers: { key: "value" } } }] } });
    expect((await read(running))[0]).toContain("b.test");
    await update({ rules: {} });
    expect([...(await read(running)), await readReach(running)]).toEqual([RULES, PROXY, "bc"]);
  });

  it("of a secret stay when a denial is added", async () => {
    const rules = [{ action: "allow", path: "/v1/*" }, { action: "deny" }];
    await send("POST", "/v1/secrets", { name: "key", value: "a", hosts: ["a.test"], rules });
    const denial = { action: "deny", path: "/v1/billing" };
    const update = async (body: Row) => (await send("PUT", "/v1/secrets/key", body))["rules"];
    expect(await update({ rules: [denial] })).toEqual([denial, ...rules]);
    expect(await update({ rules: [denial], replace_rules: true })).toEqual([denial]);
  });
});

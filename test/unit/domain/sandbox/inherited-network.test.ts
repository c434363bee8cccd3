import { expect, test } from "vitest";
import { createAddressCheck } from "../../../../src/daemon/proxy/address-rules.ts";
import {
  isWithinAny,
  parseNetworks,
  toGuestSpec,
  toSingleRuleSet,
  withChangedNetwork,
  withStartNetwork,
  type Caller,
  type NetworkConfig,
  type SandboxRequest,
} from "../../../../src/domain/index.ts";

const user: Caller = { actor: "token:user", role: "use" };
const writer: Caller = { actor: "token:writer", role: "write" };
const rules = { deny_out: ["10.0.0.0/8"], allow_out: ["10.1.0.0/16"] };
const template = { cube_network_config: rules };
const [first, second] = [{ deny_out: ["11.0.0.1"] }, { deny_out: ["11.0.0.2"] }];

test("the role use changes its own rules, and keeps those of the template", () => {
  const changed = withChangedNetwork(withStartNetwork(template, first, user), second, user);
  const both = { deny_out: [...first.deny_out, ...second.deny_out] };
  expect(changed).toMatchObject({ cube_network_config: both, inherited_network: [rules] });
  expect(() => withChangedNetwork(changed, { remove: rules.deny_out }, user)).toThrow("role write");
  const removed = withChangedNetwork(changed, { remove: first.deny_out }, user);
  expect(removed.cube_network_config).toEqual(second);
  for (const fields of [{}, { allow_internet_access: true }, { allow_out: ["0.0.0.0/0"] }]) {
    const open = { ...fields, replace: true };
    expect(withChangedNetwork(changed, open, user).cube_network_config).toEqual(rules);
    expect(withStartNetwork(template, open, user).cube_network_config).toEqual(rules);
  }
  const later = withChangedNetwork(withStartNetwork(template, undefined, user), first, user);
  expect(later.inherited_network).toEqual([rules]);
});

test("the role use is free where the template denies nothing", () => {
  const opened = withChangedNetwork(withStartNetwork({}, first, user), { replace: true }, user);
  expect(toGuestSpec(opened)).not.toHaveProperty("network");
});

test("the role write replaces all rules, and its rules then bind the role use", () => {
  const replaced = withChangedNetwork(
    withStartNetwork(template, first, user),
    { ...second, replace: true },
    writer,
  );
  expect(replaced).toEqual({ cube_network_config: second });
  expect(withChangedNetwork(replaced, first, user).inherited_network).toEqual([second]);
});

test("all rules of a snapshot bind the role use, up to a number of generations", () => {
  const snapshot = withStartNetwork(template, first, user);
  const started = withStartNetwork(snapshot, undefined, user);
  expect(withChangedNetwork(started, second, user).inherited_network).toEqual([rules, first]);
  const fourth = withStartNetwork(
    withStartNetwork(snapshot, second, user),
    { deny_out: ["11.0.0.3"] },
    user,
  );
  expect(() => withStartNetwork(fourth, first, user)).toThrow("4 sets of network rules");
});

test.each<[NetworkConfig, string, boolean]>([
  [rules, "10.2.0.0/16", true],
  [rules, "10.1.2.3", false],
  [rules, "10.0.0.0/8", false],
  [rules, "example.com", false],
  [{ allow_internet_access: false }, "example.com", true],
  [{ allow_internet_access: false, allow_out: ["example.com"] }, "11.0.0.1", false],
])("under %j, allowing %s is forbidden: %s", (cube_network_config, wanted, isForbidden) => {
  const network = { allow_internet_access: false, allow_out: [wanted] };
  const start = () => withStartNetwork({ cube_network_config }, network, user);
  if (isForbidden) expect(start).toThrow(`the template's network rules deny ${wanted}`);
  else expect(start().inherited_network).toEqual([cube_network_config]);
});

test("a driver that takes one set of rules gets an equal one, or none", () => {
  const single = (cube_network_config: NetworkConfig, own: NetworkConfig) =>
    toSingleRuleSet(toGuestSpec(withStartNetwork({ cube_network_config }, own, user)).network!);
  expect(single(first, second)).toEqual({ allowOut: [], denyOut: ["11.0.0.2", "11.0.0.1"] });
  expect(single(rules, {})).toEqual({ allowOut: rules.allow_out, denyOut: rules.deny_out });
  expect(single(rules, { allow_internet_access: false })).toEqual({
    allowOut: [],
    denyOut: ["0.0.0.0/0"],
  });
  expect(() => single(rules, first)).toThrow("cannot combine");
});

const ADDRESSES = ["11.0.0.1", "11.0.0.2", "11.0.1.1", "12.0.0.1"];
const RANGES = [...ADDRESSES, "11.0.0.0/24", "11.0.0.0/8"];
const covers = (ranges: readonly string[] = [], address: string) =>
  parseNetworks([address]).some((network) => isWithinAny(network, parseNetworks(ranges)));

test.each([user, writer])("no two changes by $actor open what they do not name", (caller) => {
  const changes: NetworkConfig[] = RANGES.flatMap((range) => [
    { deny_out: [range] },
    { allow_out: [range] },
    { allow_out: [range], allow_internet_access: false },
  ]);
  const listReached = (spec: SandboxRequest) => {
    const node = { mode: "open", allow: [], deny: [], hosts: [] } as const;
    const isAllowed = createAddressCheck(node, toGuestSpec(spec).network);
    return ADDRESSES.filter((address) => isAllowed({ address, port: 443 }));
  };
  const check = (spec: SandboxRequest, change: NetworkConfig): SandboxRequest => {
    let changed: SandboxRequest;
    try {
      changed = withChangedNetwork(spec, change, caller, { extendsAllowList: true });
    } catch (error) {
      expect([caller.role, error]).toMatchObject(["use", { code: "forbidden" }]);
      return spec;
    }
    const before = listReached(spec);
    const wrong = listReached(changed).filter(
      (address) =>
        covers(change.deny_out, address) ||
        (!covers(change.allow_out, address) &&
          (change.allow_internet_access === false || !before.includes(address))),
    );
    expect(wrong, JSON.stringify([spec, change])).toEqual([]);
    if (change.deny_out !== undefined)
      expect(listReached(changed)).toEqual(before.filter((to) => !covers(change.deny_out, to)));
    return changed;
  };
  for (const cube_network_config of [
    {},
    { allow_internet_access: false, allow_out: ["11.0.0.0/24"] },
    { deny_out: ["11.0.0.0/8"], allow_out: ["11.0.0.0/24"] },
  ]) {
    for (const earlier of changes) {
      const spec = check({ cube_network_config }, earlier);
      for (const later of changes) check(spec, later);
    }
  }
});

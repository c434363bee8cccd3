import { expect, test } from "vitest";
import type { Client } from "../../../../src/client/api/client.ts";
import {
  type SandboxPolicy,
  applyPolicy,
  assertWithinPolicy,
  toPolicyRules,
} from "../../../../src/client/sandboxes/policy.ts";
import { AppError, type EgressRequest, hideEgressValues } from "../../../../src/domain/index.ts";

const DENY = { action: "deny", host: "a.test" } as const;
const withKey = (name: string) =>
  ({ action: "allow", host: "a.test", headers: { key: `\${secrets.${name}}` } }) as const;
/** Returns the rules as the API shows them. */
const show = (policy: SandboxPolicy) => hideEgressValues({ rules: toPolicyRules(policy) });
const closed = (...allow_out: string[]) => ({ allow_internet_access: false, allow_out });

type Sandbox = Parameters<typeof assertWithinPolicy>[1];

test.each<[SandboxPolicy, Sandbox, string | undefined]>([
  [{}, { egress: { rules: [DENY] } }, undefined],
  [{}, { egress: { secrets: [{ name: "a" }] } }, "has the secret a, which this server's --secret"],
  [{}, { egress: show({ rules: [withKey("b")] }) }, "may add a secret"],
  [{ secrets: [{ name: "A" }] }, { egress: { secrets: [{ name: "a" }] } }, undefined],
  [{ secrets: [] }, { egress: { secrets: [{ name: "a" }] } }, "has the secret a"],
  [{ secrets: [] }, { egress: show({ rules: [withKey("b")] }) }, "may add a secret"],
  [{ rules: [withKey("a")] }, { egress: show({ rules: [withKey("a")] }) }, undefined],
  [{ rules: [withKey("a")] }, { egress: show({ rules: [withKey("b")] }) }, "other HTTP rules"],
  [{ rules: [DENY] }, {}, "other HTTP rules"],
  [{ rules: [DENY] }, { egress: { rules: [{ action: "deny" }, DENY] } }, undefined],
  [{ rules: [DENY] }, { egress: { rules: [{ action: "allow" }, DENY] } }, "other HTTP rules"],
  [{ allowOut: ["a.test"] }, { network: closed() }, undefined],
  [{ allowOut: ["a.test"] }, { network: {}, inherited_network: [closed("a.test")] }, undefined],
  [{ allowOut: ["a.test"] }, { network: closed("a.test", "b.test") }, "may reach more"],
  [{ allowOut: ["a.test"] }, { network: { allow_out: ["a.test"] } }, "may reach more"],
  [{ allowOut: ["a.test"] }, { network: closed(), suspended_network: {} }, "may reach more"],
])("under %j, the sandbox %j is refused with: %s", (policy, sandbox, text) => {
  const check = expect(() => assertWithinPolicy(policy, sandbox, "it"));
  if (text === undefined) check.not.toThrow();
  else check.toThrow(text);
});

function apply(policy: SandboxPolicy, request: object, saved?: EgressRequest) {
  const call = async () => {
    if (saved === undefined) throw new AppError("snapshot_not_found");
    return { create_request: { egress: saved } };
  };
  return applyPolicy({ call } as unknown as Client, policy, { template_id: "snap-1", ...request });
}

test("a request gets the policy, and may only narrow it", async () => {
  const policy = { secrets: [{ name: "a" }], rules: [DENY], allowOut: ["a.test"] };
  expect(await apply(policy, { network: { allow_out: ["b.test"] } })).toMatchObject({
    network: closed("a.test"),
    egress: { secrets: [{ name: "a" }], rules: [DENY] },
  });
  expect(await apply(policy, { network: closed() })).toMatchObject({ network: closed() });
  await expect(apply(policy, { egress: { secrets: [{ name: "b" }] } })).rejects.toThrow("secret b");
  await expect(apply(policy, { egress: { rules: [] } })).rejects.toThrow("other HTTP rules");
  await expect(apply({}, { egress: { secrets: [{ name: "b" }] } })).rejects.toThrow("secret b");
  expect(await apply({}, {})).toEqual({ template_id: "snap-1" });
});

test("a snapshot brings no other secret, and keeps only rules that have the policy's", async () => {
  const none = {};
  await expect(apply(none, {}, { secrets: [{ name: "b" }] })).rejects.toThrow(
    "snapshot snap-1 has",
  );
  await expect(apply(none, {}, show({ rules: [withKey("b")] }))).rejects.toThrow("may add");
  const withOtherKey = show({ rules: [withKey("b")] });
  await expect(apply({ rules: [DENY] }, {}, withOtherKey)).rejects.toThrow("other HTTP rules");
  expect(await apply({ rules: [DENY] }, {}, { rules: [DENY] })).toEqual({ template_id: "snap-1" });
  expect(await apply({ rules: [DENY] }, {}, { rules: [{ action: "allow" }] })).toMatchObject({
    egress: { rules: [DENY] },
  });
});

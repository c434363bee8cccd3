/** Starts with new fields in a cluster that still has a member of the previous release. */
import { expect, test } from "vitest";
import {
  assertFieldsKnown,
  limitToRuleChangers,
} from "../../../../../src/daemon/control/scheduler/new-fields.ts";
import { RECORD_LEVEL } from "../../../../../src/domain/index.ts";

const upgraded = [{ node_id: "a", record_level: RECORD_LEVEL }];
const mixed = [...upgraded, { node_id: "b", record_level: RECORD_LEVEL - 1 }];
const plain = { template_id: "web" };

test("hiding the loopback is refused until all members are upgraded", () => {
  const request = { ...plain, hide_localhost: true };
  expect(() => assertFieldsKnown(request, {}, () => mixed)).toThrow(/upgrade b$/);
  expect(() => assertFieldsKnown(request, {}, () => upgraded)).not.toThrow();
  expect(() => assertFieldsKnown(plain, {}, () => mixed)).not.toThrow();
});

test("a snapshot that hides its loopback starts only when all members are upgraded", () => {
  expect(() => assertFieldsKnown(plain, { hide_localhost: true }, () => mixed)).toThrow(
    "upgrade b",
  );
});

const closed = { cube_network_config: { allow_internet_access: false } };
const denial = { network: { deny_out: ["192.0.2.1"] } };
const withHttpRule = { egress: { rules: [{ action: "deny" as const }], secrets: [], ports: [] } };

test.each([
  [denial, closed, ["a"]],
  [{ network: { replace: true } }, {}, ["a"]],
  [{ egress: { proxy: { url: "http://proxy.test" } } }, withHttpRule, ["a"]],
  [denial, {}, undefined],
  [{ network: closed.cube_network_config }, closed, undefined],
  [{}, closed, undefined],
])("the start %j of the template %j is limited to %j", (fields, template, expected) => {
  const start = { request: { ...plain, ...fields }, template, nodeId: undefined, among: undefined };
  expect(limitToRuleChangers(start, () => mixed)).toEqual(expected);
  expect(limitToRuleChangers(start, () => upgraded)).toBeUndefined();
  const onOldNode = expect(() => limitToRuleChangers({ ...start, nodeId: "b" }, () => mixed));
  if (expected === undefined) onOldNode.not.toThrow();
  else onOldNode.toThrow("adding to a template's rules needs 0.6.0: upgrade b");
});

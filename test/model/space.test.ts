import { expect, it } from "vitest";
import { deliveryError } from "../../src/domain/index.ts";
import { RequestError } from "./client.ts";
import { createModel, EMPTY, type Model } from "./model.ts";
import type { Action } from "./operation.ts";
import { explainOutcomes } from "./outcomes.ts";
import { MIB, type Need, type Room } from "./space.ts";

const NEED: Need = { nodes: ["a"], mib: 100, project: "acme", isNew: true };
const NO_SPACE = ["disk_space_low", "about 9 bytes are needed on node a"] as const;
const NO_QUOTA = ["quota_exceeded", "project acme may have less (max_disk_bytes)"] as const;

/** The project has a volume of 64 MiB. */
function createModelWithVolume(): Model {
  const [key, project] = ["acme/data", "acme"];
  const volume = { key, id: key, project, name: "data", node: "a", bytes: 64 * MIB, copies: 1 };
  const volumes = { [key]: { ...volume, content: [EMPTY], snapshots: {} } };
  return { ...createModel(), volumes };
}

const toRoom = (a: number, quotaMib = {}): Room => ({
  totalMib: 2_000,
  freeMib: { a, b: 10, c: 10 },
  quotaMib,
});

/** @returns whether the action has taken effect */
function explain(
  need: Need | undefined,
  room: Room,
  [code, detail]: readonly string[] = [],
  fieldsMib: Record<string, number> = {},
): boolean {
  const action: Action = {
    caller: "acme",
    need,
    outlasts: "snapshot_not_delivered",
    send: () => Promise.resolve(),
    refusals: () => [],
    apply: ({ networks }) => networks.push("acme"),
  };
  const fields = Object.entries(fieldsMib).map(([name, mib]) => [name, mib * MIB] as const);
  const body = JSON.stringify({ detail, ...Object.fromEntries(fields) });
  const error = code === undefined ? undefined : new RequestError("POST", code, body);
  const [model] = explainOutcomes(createModelWithVolume(), [{ name: "", action, error }], room);
  return model!.networks.length > 0;
}

it("accepts a refusal for space only if the request may not fit on one of its nodes", () => {
  expect(explain(NEED, toRoom(200), NO_SPACE, { needed: 100 })).toBe(false);
  expect(explain(NEED, toRoom(200))).toBe(true);
  expect(() => explain(NEED, toRoom(300), NO_SPACE)).toThrow("fits into");
  expect(explain({ ...NEED, isOptional: true }, toRoom(300), NO_SPACE)).toBe(false);
  expect(() => explain(NEED, toRoom(200), NO_SPACE, { needed: 101 })).toThrow("at most 100 MiB");
  expect(() => explain(undefined, toRoom(10), NO_SPACE)).toThrow("it needs no space");
});

it("accepts a refusal for quota only if the estimate and the error's numbers exceed it", () => {
  const refuse = (acme: number, fields = {}) =>
    explain(NEED, toRoom(900, { acme }), NO_QUOTA, fields);
  expect(refuse(100, { used: 64, requested: 40 })).toBe(false);
  expect(() => refuse(164)).toThrow("fits into");
  expect(() => refuse(100, { used: 64, requested: 36 })).toThrow("the error's own numbers");
  expect(() => refuse(100, { used: 200, requested: 0 })).toThrow("the project has at most");
});

it("demands the refusal of a new object from a project that is above its quota", () => {
  expect(() => explain(NEED, toRoom(900, { acme: 63 }))).toThrow("expected quota_exceeded");
  expect(explain({ ...NEED, isNew: false }, toRoom(900, { acme: 63 }))).toBe(true);
});

it("accepts no refusal that hides its cause or its node", () => {
  const refuse = (...error: string[]) => explain(NEED, toRoom(10), error);
  expect(() => refuse("internal", NO_SPACE[1])).toThrow("does not say");
  expect(() => refuse("disk_space_low", "the disk is full")).toThrow("does not say");
  expect(() => refuse("snapshot_failed", "ENOSPC on node a")).toThrow("expected a success");
});

it("keeps a change whose copy has found no space", () => {
  expect(explain(NEED, toRoom(10), ["not_durable", NO_SPACE[1]])).toBe(true);
});

it("accepts a failed delivery only if it names a full node, and expects the copy later", () => {
  const need = { nodes: ["a", "b"], mib: 100 };
  const deliver = (node_id: string, reason: string) => {
    const { code, message } = deliveryError({
      ready: [],
      waiting: [],
      failed: [{ node_id, reason }],
    })!;
    return explain(need, toRoom(900), [code, message]);
  };
  expect(deliver("b", "about 9 bytes are needed on node b")).toBe(true);
  expect(deliver("b", "node b accepts no new data")).toBe(true);
  expect(() => deliver("a", "about 9 bytes are needed on node a")).toThrow("have the space");
  expect(() => deliver("b", "disk_space_low")).toThrow("does not say");
  expect(() => deliver("b", "the node gave no reason")).toThrow("expected a success");
});

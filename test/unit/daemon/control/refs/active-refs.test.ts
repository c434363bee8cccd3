import * as fc from "fast-check";
import { expect, it } from "vitest";
import { ActiveRefs } from "../../../../../src/daemon/control/refs/active-refs.ts";
import type { RuntimeRef } from "../../../../../src/domain/index.ts";

const AT = "2025-01-31T23:59:09.007Z";
const SNAPSHOTS = ["snap-1", "snap-2", 'sn"äp'];
const SANDBOXES = ["a", "b", "c", "d", "e", "f", "x".repeat(36), "x".repeat(37), "ü", "a\0", "\\"];
const RUNS = { seed: 1, numRuns: 100 };

const aRef = (id: number, over: Partial<RuntimeRef> = {}): RuntimeRef => ({
  id,
  snapshot_id: "snap-1",
  sandbox_id: `sb-${id}`,
  node_id: "a",
  node_ip: "10.0.0.1",
  binding_type: "memory_backing",
  sandbox_gen: 0,
  status: "ACTIVE",
  attached_at: AT,
  last_seen_at: AT,
  last_error: "",
  source: "runtime",
  ...over,
});

const step = fc.tuple(
  fc.constantFrom("set", "set", "delete"),
  fc.oneof({ weight: 9, arbitrary: fc.integer({ min: 1, max: 25 }) }, fc.constant(2 ** 31)),
  fc.record({
    snapshot_id: fc.constantFrom("snap-1", ...SNAPSHOTS),
    sandbox_gen: fc.nat(2),
    attached_at: fc.constantFrom(AT, "0001-02-03T00:00:00.000Z", "2025-01-01T00:00:00+02:00"),
    last_error: fc.constantFrom("", "", 'no "answer"\n', "größe", "\u0001"),
    source: fc.constantFrom("runtime", "runtime", "driver"),
  }),
);

it("behaves like a plain list of refs after any changes", async () => {
  const property = fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
    const refs = new ActiveRefs();
    let plain: RuntimeRef[] = [];
    for (const [action, id, fields] of steps) {
      const ref = aRef(id, { ...fields, sandbox_id: SANDBOXES[id % SANDBOXES.length] ?? "" });
      refs[action](ref);
      plain = [...plain.filter((one) => one.id !== id), ...(action === "set" ? [ref] : [])];
      plain.sort((a, b) => a.id - b.id);
      const users = plain.filter((one) => one.snapshot_id === ref.snapshot_id);
      const names = [...new Set(users.map((one) => one.sandbox_id))].sort();
      expect(refs.firstSandboxes(ref.snapshot_id)).toEqual(names.slice(0, 5));
      expect(refs.count(ref.snapshot_id)).toBe(users.length);
      expect(refs.get(ref)).toEqual(action === "set" ? ref : undefined);
    }
    expect(refs.all()).toEqual(plain);
    expect(new Set(refs.snapshots())).toEqual(new Set(plain.map((one) => one.snapshot_id)));
    for (const id of SANDBOXES) {
      expect(refs.ofSandbox(id)).toEqual(plain.filter((one) => one.sandbox_id === id));
    }
    for (const source of ["driver", "runtime"] as const) {
      const found = [...refs.ofSource(source)].sort((a, b) => a.id - b.id);
      expect(found).toEqual(plain.filter((one) => one.source === source));
    }
  });
  await fc.assert(property, RUNS);
});

it("tells sandboxes apart when there are enough to share buckets and fill pages", () => {
  const refs = new ActiveRefs();
  const all = Array.from({ length: 5_000 }, (_, at) => aRef(at + 1));
  for (const ref of all) expect(refs.addPacked(JSON.stringify(ref))).toBe(ref.id);
  for (const ref of all) if (ref.id % 3 === 0) refs.delete(ref);
  const found = all.flatMap((ref) => refs.ofSandbox(ref.sandbox_id));
  expect(found).toEqual(all.filter((ref) => ref.id % 3 !== 0));
});

it("packs a row with a flipped bit only if parsing gives the same ref", () => {
  const bytes = Buffer.from(JSON.stringify(aRef(10, { last_error: 'a "b"', sandbox_gen: 10 })));
  const refs = new ActiveRefs();
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const text = bytes
      .map((byte, at) => (at === bit >> 3 ? byte ^ (1 << (bit % 8)) : byte))
      .toString();
    const parsed = refs.addPacked(text) === 0 ? [] : [JSON.parse(text) as RuntimeRef];
    expect(refs.all()).toEqual(parsed);
    for (const ref of parsed) refs.delete(ref);
  }
});

it("tells snapshots apart when there are enough to share hashes and reuse numbers", () => {
  const refs = new ActiveRefs();
  const all = Array.from({ length: 6_000 }, (_, at) =>
    aRef(at + 1, { snapshot_id: `snap-${at % 3_000}` }),
  );
  for (const ref of all) refs.set(ref);
  const gone = all.filter((ref) => ref.id % 2 === 0);
  for (const ref of gone) refs.delete(ref);
  for (const ref of gone.toReversed()) refs.addPacked(`1:${JSON.stringify(ref)}`, 2);
  expect(refs.all()).toEqual(all);
  expect(all.filter((ref) => refs.count(ref.snapshot_id) !== 2)).toEqual([]);
});

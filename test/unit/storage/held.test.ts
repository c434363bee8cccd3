import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { shareEqual, type Entry } from "../../../src/domain/index.ts";
import { entryCodec } from "../../../src/storage/codec.ts";
import { HeldEntries } from "../../../src/storage/held.ts";
import { replicaEntry, templateEntry } from "../../support/storage.ts";

/** Computes the state hash as every release must. */
function plainHash(entries: readonly Entry[]): string {
  const sum = Buffer.alloc(32);
  for (const { owner, kind, id, version } of entries) {
    const digest = createHash("sha256")
      .update(JSON.stringify([owner, kind, id, version]))
      .digest();
    for (let at = 0; at < 32; at += 4) {
      sum.writeUInt32BE((sum.readUInt32BE(at) + digest.readUInt32BE(at)) % 2 ** 32, at);
    }
  }
  return sum.toString("hex");
}

it("lists, counts and hashes like a plain map after any changes", async () => {
  const name = fc.constantFrom("a", "b", "ü");
  const step = fc.tuple(fc.constantFrom("set", "set", "delete", "purge"), name, name);
  const property = fc.property(fc.array(step, { maxLength: 40, size: "max" }), (steps) => {
    const held = new HeldEntries();
    const plain = new Map<string, Entry>();
    for (const [at, [action, id, owner]] of steps.entries()) {
      const version = at + 1;
      const entry: Entry =
        action === "set"
          ? replicaEntry(id, owner, version)
          : { kind: "replica", id, owner, version };
      plain.set(id + owner, structuredClone(entry));
      if (action === "purge" && plain.delete(id + owner)) held.delete(entry);
      else held.set({ entry, sequence: version });
    }
    const all = [...plain.keys()].sort().flatMap((key) => plain.get(key) ?? []);
    const live = all.filter(({ value }) => value !== undefined);
    expect([...held.list("replica")]).toEqual(live);
    expect([...held.list("replica", { owner: "b" })]).toEqual(
      live.filter((one) => one.owner === "b"),
    );
    expect(new Set([...held.deleted()].map(({ entry }) => entry))).toEqual(
      new Set(all.filter((one) => !live.includes(one))),
    );
    expect([held.live, held.hash()]).toEqual([live.length, plainHash(live)]);
  });
  await fc.assert(property, { seed: 1 });
});

it("shares equal parts of two values without changing the text of either", async () => {
  const { json } = fc.letrec((tie) => ({
    json: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(null, 0, "a"),
      fc.array(tie("json"), { maxLength: 2 }),
      fc.dictionary(fc.constantFrom("a", "b", "0", "__proto__"), tie("json"), { maxKeys: 3 }),
    ),
  }));
  const text = json.map((value) => JSON.stringify(value));
  const property = fc.property(text, text, (one, other) => {
    const model: unknown = JSON.parse(other);
    expect(JSON.stringify([shareEqual(JSON.parse(one), model), model])).toBe(`[${one},${other}]`);
    expect(shareEqual(JSON.parse(other), model)).toBe(model);
  });
  await fc.assert(property, { seed: 1, numRuns: 2_000 });
});

it.each([templateEntry("tpl-1", 1), replicaEntry("tpl-1", "a", 1)])(
  "reads and refuses the same $kind rows once their schema is compiled",
  ({ kind, value = {} }) => {
    const rows = [...Object.keys(value), "of_a_newer_release"].flatMap((key) =>
      [undefined, null, -1, "x", {}].map(
        (other) =>
          `1:${JSON.stringify({ version: 1, sequence: 1, value: { ...value, [key]: other } })}`,
      ),
    );
    const read = (row: string) => {
      try {
        return entryCodec(kind).decode(row);
      } catch {
        return "refused";
      }
    };
    const before = rows.map(read);
    expect(before).toContain("refused");
    for (let uses = 0; uses < 1_000; uses++) read(rows.at(-1) ?? "");
    expect(rows.map(read)).toEqual(before);
  },
);

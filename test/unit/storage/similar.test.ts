import * as fc from "fast-check";
import { expect, it } from "vitest";
import { z } from "zod";
import { ENTRY_SCHEMAS } from "../../../src/domain/index.ts";
import { parserOfSimilar } from "../../../src/storage/similar.ts";
import { generateExamples } from "../../fuzz/examples.ts";

type Node = Record<string, unknown>;

function parseOutcome(parse: (value: unknown) => unknown, text: string): string {
  try {
    return JSON.stringify(parse(JSON.parse(text)));
  } catch (error) {
    if (error instanceof z.ZodError) return "refused";
    throw error;
  }
}

function* placesIn(value: unknown): Iterable<readonly [Node, string]> {
  if (typeof value !== "object" || value === null) return;
  for (const [key, part] of Object.entries(value)) {
    yield [value as Node, key];
    yield* placesIn(part);
  }
}

const change = fc.record({
  place: fc.nat(),
  key: fc.constantFrom(undefined, undefined, undefined, "unknown", "constructor"),
  value: fc.constantFrom<unknown>(undefined, null, "", "other", "READY", 7, -1, true, [], {}),
});

it.each(Object.entries<z.ZodType>(ENTRY_SCHEMAS))(
  "parses each of a series of %s values as its schema does",
  async (_kind, schema) => {
    const examples = generateExamples(schema).map((one) => JSON.stringify(schema.parse(one)));
    const series = fc.tuple(fc.constantFrom(...examples), fc.array(change, { minLength: 20 }));
    const property = fc.property(series, ([example, changes]) => {
      const whole = (value: unknown) => schema.parse(value);
      const parse = parserOfSimilar(schema, whole);
      const first = parse(JSON.parse(example));
      let latest = example;
      for (const { place, key, value } of changes) {
        const changed: unknown = JSON.parse(latest);
        const places = [...placesIn(changed)];
        const [node = {}, own = ""] = places[place % places.length] ?? [];
        node[key ?? own] = value;
        const text = JSON.stringify(changed);
        const expected = parseOutcome(whole, text);
        expect(parseOutcome(parse, text), text).toBe(expected);
        if (expected !== "refused") latest = expected;
      }
      expect(JSON.stringify(first)).toBe(example);
    });
    await fc.assert(property, { seed: 1, numRuns: 20 });
  },
);

it("applies a rule about two fields when only one of them differs", () => {
  const range = z.object({ from: z.number(), to: z.number() }).refine(({ from, to }) => from < to);
  const schema = z.object({ range: range.optional() });
  const parse = parserOfSimilar(schema, (value) => schema.parse(value));
  parse({ range: { from: 1, to: 2 } });
  expect(() => parse({ range: { from: 3, to: 2 } })).toThrow(z.ZodError);
});

it("shares the parts that equal those of the value before", () => {
  const schema = z.object({ id: z.string(), nodes: z.array(z.string()) });
  const parse = parserOfSimilar(schema, (value) => schema.parse(value));
  const first = parse({ id: "a", nodes: ["x"] });
  expect(parse({ id: "b", nodes: ["x"] }).nodes).toBe(first.nodes);
});

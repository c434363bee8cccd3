/** Makes samples from a schema, so that new fields and messages are fuzzed without more work. */
import assert from "node:assert/strict";
import { z } from "zod";
import { drawFrom, pick, type Draw } from "./random.ts";

const HEX = "ab".repeat(32);
/** One of these fits nearly every field. */
const SCALARS = [
  ...["web", "/srv/a", "1", "64Mi", "8080", "10.0.0.0/8", "dGV4dA==", "template/a"],
  ...["10.0.0.2", `net-${HEX.slice(0, 24)}`],
  ...[HEX, `sha256:${HEX}`, "2026-01-02T03:04:05.000Z", 1, 3, 8_080, 2 ** 26, true, false],
];

function guess(schema: z.core.$ZodType, draw: Draw): unknown {
  const { def } = (schema as z.core.$ZodTypes)._zod;
  const of = (inner: z.core.$ZodType) => generateExample(inner, draw);
  if (def.type === "object") {
    const fields = Object.entries(def.shape).map(([name, inner]) => [name, of(inner)] as const);
    return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
  }
  if (def.type === "array") return [of(def.element)].filter((value) => value !== undefined);
  if (def.type === "tuple") return def.items.map(of);
  if (def.type === "record") return { [String(of(def.keyType))]: of(def.valueType) };
  if (def.type === "union") return of(pick(draw, def.options));
  if (def.type === "literal") return pick(draw, def.values);
  if (def.type === "enum") return pick(draw, Object.values(def.entries));
  if (def.type === "pipe") return of(def.in);
  if ("innerType" in def) return draw(4) === 0 ? undefined : of(def.innerType);
  return pick(
    draw,
    SCALARS.filter((value) => z.safeParse(schema, value).success),
  );
}

function generateExample(schema: z.core.$ZodType, draw: Draw): unknown {
  for (let tries = 0; tries < 8; tries++) {
    const value = guess(schema, draw);
    if (z.safeParse(schema, value).success) return value;
  }
  return undefined;
}

/** Returns some values that the schema of an object accepts. */
export function generateExamples(schema: z.ZodType): object[] {
  const draw = drawFrom("examples");
  const found = Array.from(
    { length: 8 },
    () => generateExample(schema, draw) as object | undefined,
  );
  const valid = found.filter((value) => value !== undefined);
  assert.ok(valid.length > 0, "no example fits a schema: add a value to SCALARS");
  return valid;
}

/** Picks the schemas from a module's exports. */
export const schemasIn = (module: object): Record<string, z.ZodType> =>
  Object.fromEntries(Object.entries(module).filter(([, value]) => value instanceof z.ZodType));

import { expect, test } from "vitest";
import { z } from "zod";
import {
  AppError,
  formatProblems,
  invalidField,
  renameFields,
  toFieldProblem,
} from "../../../../src/domain/index.ts";

const point = z.object({ x: z.number() });

test.each<[z.ZodType, unknown, string]>([
  [point, {}, "x is required"],
  [point.strict(), { x: 1, y: 1 }, "y is not a known field"],
  [z.array(point), [{ x: "" }], "[0].x must be a number"],
  [z.record(z.string(), z.boolean()), { "a/b": 1 }, '["a/b"] must be true or false'],
  [z.record(z.string().max(2), z.number()), { abc: 1 }, "abc must have at most 2 characters"],
  [z.enum(["a", "b"]), "c", 'the request must be one of "a", "b"'],
  [z.number().or(z.string()), true, "the request must be a number or a string"],
  [z.boolean().or(point), { x: "" }, "x must be a number"],
  [
    z.string().min(3).regex(/b/, "must have a b"),
    "a",
    "the request must have at least 3 characters, and must have a b",
  ],
])("a schema's problem is a plain sentence (%#)", (schema, value, text) => {
  expect(formatProblems(schema.safeParse(value).error!.issues.map(toFieldProblem))).toBe(text);
});

test("a client's names replace the field, and the fields that its problem mentions", () => {
  const error = invalidField("/main/max_size/0", 'needs on_demand, not "on_demand"');
  const names = { main: "", "main/max_size": "limits/size", on_demand: "lazy" };
  expect(renameFields(error, names)).toMatchObject({
    code: "invalid_request",
    message: 'limits.size[0] needs lazy, not "on_demand"',
  });
});

test("a message that is a sentence of its own stays", () => {
  const errors = [{ pointer: "/node_ids", detail: "is empty" }];
  const error = new AppError("invalid_request", "name the nodes", { meta: { errors } });
  expect(renameFields(error, { node_ids: "nodes" })).toMatchObject({ message: "name the nodes" });
});

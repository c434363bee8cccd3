/** The `filters` of docker's lists. */
import { z } from "zod";
import { DockerError } from "./errors.ts";
import { Exchange } from "./exchange.ts";
import { INPUT_LIMITS } from "../../../domain/index.ts";
import { NamePatterns } from "../../api/name-patterns.ts";
import { parseJson } from "./json.ts";

export type FilterSource = Pick<Exchange, "text">;
export type FilterTests<T> = Readonly<Record<string, (item: T, value: string) => boolean>>;

const filtersSchema = z.record(
  z.string(),
  z.union([
    z.array(z.string()),
    z.record(z.string(), z.boolean()).transform((set) => Object.keys(set)),
  ]),
);

/** @throws DockerError */
export function readFilters(call: FilterSource) {
  const filters = filtersSchema.parse(parseJson(call.text("filters"), "the filters' JSON"));
  const { length } = Object.values(filters).flat();
  if (length <= INPUT_LIMITS.filterValues) return filters;
  const text = `the filters have ${length} values, and the limit is ${INPUT_LIMITS.filterValues}`;
  throw new DockerError(400, text);
}

/** @throws AppError invalid_request */
export const readNamePatterns = (call: FilterSource): NamePatterns =>
  new NamePatterns(readFilters(call)["name"]);

export const isTrue = (value: string): boolean => /^(1|true)$/i.test(value);

/** All labels must fit, and of another filter any value. @throws DockerError */
export function compileFilters<T>(call: FilterSource, tests: FilterTests<T>): (item: T) => boolean {
  const all = Object.entries(readFilters(call)).map(([name, values]) => {
    const test = Object.hasOwn(tests, name) ? tests[name] : undefined;
    if (test === undefined) throw new DockerError(400, `invalid filter '${name}'`);
    const method = name.startsWith("label") || values.length === 0 ? "every" : "some";
    return (item: T) => values[method]((value) => test(item, value));
  });
  return (item) => all.every((fits) => fits(item));
}

/** The `filters` of docker's lists. */
import { z } from "zod";
import { DockerError } from "./errors.ts";
import { Exchange } from "./exchange.ts";

export type FilterSource = Pick<Exchange, "text">;
export type FilterTests<T> = Readonly<Record<string, (item: T, value: string) => boolean>>;

const filtersSchema = z.record(
  z.string(),
  z.union([
    z.array(z.string()),
    z.record(z.string(), z.boolean()).transform((set) => Object.keys(set)),
  ]),
);

export const readFilters = (call: FilterSource) =>
  filtersSchema.parse(JSON.parse(call.text("filters") || "{}"));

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

/** Keeps the list of deliberate mistakes in step with the source, without running them. */
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { MUTANTS } from "./mutants.mjs";

it("each deliberate mistake replaces exactly one passage of its file", () => {
  const stale = MUTANTS.filter(({ file, find }) => {
    const source = readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");
    return source.split(find).length !== 2;
  });
  expect(stale.map(({ name }) => name)).toEqual([]);
});

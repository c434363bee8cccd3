/** Conformance of exec drivers: the reference follows every rule, and each rule can be broken. */
import { describe, expect, test } from "vitest";
import { CHECKS } from "../../../src/runtime/exec/check/run.ts";
import { referenceDriver } from "../../support/exec-driver.ts";
import { checkFolder, expectNoticed, faults, results } from "./exec-rules.ts";

const work = checkFolder();

test("the reference follows every rule", async () => {
  const found = await results(work, await referenceDriver(work));
  expect(found.filter(({ result }) => result !== "ok")).toEqual([]);
  expect(found.map(({ id }) => id)).toEqual(CHECKS.map(({ id }) => id));
});

describe("each rule", () => {
  test.concurrent.each(faults("other"))("%s: is noticed by %s", (fault, check) =>
    expectNoticed(work, fault, check),
  );
});

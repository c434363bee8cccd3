import { expect, it } from "vitest";
import { shorten } from "./shorten.ts";

const step = (name: string, changed = [name], involved = changed) => ({ name, changed, involved });
type Step = ReturnType<typeof step>;
const others = (from: number) => Array.from({ length: 9 }, (_, at) => step(`other ${from + at}`));
const toNames = (steps: readonly Step[]) => steps.map(({ name }) => name);

const FAILED = [
  ...[step("build", ["web"]), ...others(0), step("run", ["one"], ["one", "web"])],
  ...[...others(10), step("reboot", []), ...others(20), step("pause", ["one"])],
];

const failsWith = (needed: readonly string[]) => async (steps: readonly Step[]) =>
  needed.every((name) => toNames(steps).includes(name)) ? steps : undefined;

it("first tries the steps that have made the objects of the failed step", async () => {
  let attempts = 0;
  const needed = ["build", "run", "pause"];
  expect(toNames(await shorten(FAILED, failsWith(needed), () => attempts++ < 1))).toEqual(needed);
});

it("also finds a cause that involves none of those objects", async () => {
  const needed = ["run", "reboot", "pause"];
  expect(toNames(await shorten(FAILED, failsWith(needed), () => true))).toEqual(needed);
});

it("keeps the whole sequence if the failure does not come again", async () => {
  expect(await shorten(FAILED, failsWith(["a race"]), () => true)).toEqual(FAILED);
});

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { BUILD_LIMITS } from "../../../src/domain/index.ts";

test("the manual states each limit of builds, in the order of the constants", () => {
  const page = readFileSync(new URL("../../../docs/use/building.md", import.meta.url), "utf8");
  const cells = page.split("### Sizes of a build")[1]!.matchAll(/\| ([\d,]+) (\w+) +\|$/gm);
  const stated = Array.from(
    cells,
    ([, number, unit]) => Number(number!.replaceAll(",", "")) * (unit === "MiB" ? 1024 ** 2 : 1),
  );
  expect(stated).toEqual(Object.values(BUILD_LIMITS));
});

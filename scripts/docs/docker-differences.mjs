// Shows the differences that the differential test accepts.
import { compileProgram } from "../lib/program.mjs";
import { page, table } from "./page.mjs";

const SOURCE = "test/differential/accepted.ts";

const toTable = (differences) =>
  table(
    ["subject", "with dockerd", "with `docker-api`"],
    differences.map((one) => [one.subject, one.reference, one.product]),
  );

export async function differencesPage() {
  const { ACCEPTED, UNCOMPARED } = await import(await compileProgram(SOURCE));
  return page(
    "Differences from dockerd",
    `\`${SOURCE}\``,
    "The [differential test](../internals/random-tests.md#the-differential-test) compares `docker-api` with dockerd, and binds and shared volumes with a plain folder. It accepts only these differences. " +
      "The [limits](../use/docker.md#limits) also cover commands that the test does not run.",
    toTable(Object.values(ACCEPTED)),
    "## Descriptions and events",
    "The test compares every field of a container's description, but not these values.",
    toTable(UNCOMPARED),
  );
}

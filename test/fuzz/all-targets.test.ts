import { it } from "vitest";
import { expectCleanBatch, startSupervisor } from "./batches.ts";
import { TARGETS } from "./targets/all.ts";

const supervisor = await startSupervisor();

it.each(Object.keys(TARGETS))("accepts or refuses a batch of inputs of %s", (target) =>
  expectCleanBatch(supervisor, target),
);

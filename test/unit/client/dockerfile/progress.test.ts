/** Progress of a build comes from the fields of log lines, whatever their text is. */
import { expect, test } from "vitest";
import { BuildProgress } from "../../../../src/client/dockerfile/progress.ts";
import type { BuildStep } from "../../../../src/domain/index.ts";

const run = (at: string): BuildStep => ({ type: "run", at, words: ["x"] });

test("instructions are numbered once, and output is never taken for progress", () => {
  const steps = ["Dockerfile:1", "Dockerfile:1", "Dockerfile:2", "Dockerfile:2"].map(run);
  const labels = ["ONBUILD RUN a", "ONBUILD RUN b", "RUN --mount c", "RUN --mount c"];
  const progress = new BuildProgress([{ image: "x", steps }], [labels]);
  const read = (index: number, state: "started" | "cached") =>
    progress.read({ level: "info", message: "", step: { stage: 0, index, state } });
  expect(read(1, "cached")).toEqual([
    "[1/3] ONBUILD RUN a (cached)",
    "[2/3] ONBUILD RUN b (cached)",
  ]);
  expect([read(2, "started"), read(3, "started")]).toEqual([["[3/3] RUN --mount c"], []]);
  const message = "Dockerfile:2: RUN is printed by a linter";
  expect(progress.read({ level: "info", message })).toEqual([message]);
  expect(progress.read({ level: "error", message })).toEqual([]);
});

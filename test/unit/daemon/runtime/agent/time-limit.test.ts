import { once } from "node:events";
import { setImmediate as turn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, it } from "vitest";
import { withTimeLimit } from "../../../../../src/daemon/runtime/agent/time-limit.ts";

it("aborts at its limit, also after a garbage collection", async () => {
  const signal = withTimeLimit(new AbortController().signal, 200);
  const aborted = once(signal, "abort");
  await turn();
  setFlagsFromString("--expose-gc");
  runInNewContext("gc()");
  await aborted;
  expect(signal.reason).toMatchObject({ name: "TimeoutError" });
});

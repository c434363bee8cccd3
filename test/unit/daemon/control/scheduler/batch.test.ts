import { expect, it } from "vitest";
import { startBatch, type BatchResult } from "../../../../../src/daemon/control/scheduler/batch.ts";
import { AppError, type SandboxInfo } from "../../../../../src/domain/index.ts";

/** Runs a batch of 100 with three starts at once. `during` gets the number of the start. */
async function runBatch(during: (call: number) => void, signal?: AbortSignal) {
  const seen = { calls: 0, running: 0, maxRunning: 0, results: [] as BatchResult[] };
  const run = async (): Promise<SandboxInfo> => {
    const call = ++seen.calls;
    seen.maxRunning = Math.max(seen.maxRunning, ++seen.running);
    await Promise.resolve();
    seen.running--;
    during(call);
    return {} as SandboxInfo;
  };
  const context = { requestId: "r", actor: "socket", ...(signal && { signal }) };
  const onResult = (result: BatchResult) => void seen.results.push(result);
  await startBatch({ run }, { template_id: "web", count: 100 }, context, {
    concurrency: 3,
    onResult,
  });
  expect(new Set(seen.results.map(({ index }) => index)).size).toBe(100);
  return { ...seen, started: seen.results.filter((result) => "sandbox" in result).length };
}

it("limits the starts under way, and continues after failures", async () => {
  const seen = await runBatch((call) => {
    if (call % 2 === 0) throw new AppError("no_capacity");
  });
  expect(seen).toMatchObject({ maxRunning: 3, calls: 100, started: 50 });
});

it("gives up when nothing starts at all", async () => {
  const { calls } = await runBatch(() => {
    throw new AppError("restore_failed");
  });
  expect(calls).toBeLessThan(20);
});

it("continues a repeated batch behind the names that exist", async () => {
  const { started } = await runBatch((call) => {
    if (call <= 90) throw new AppError("sandbox_already_exists");
  });
  expect(started).toBe(10);
});

it("starts no more when its client has left", async () => {
  const abort = new AbortController();
  const { calls } = await runBatch((call) => {
    if (call === 10) abort.abort();
  }, abort.signal);
  expect(calls).toBeLessThan(13);
});

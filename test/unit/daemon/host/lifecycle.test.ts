import { describe, expect, test } from "vitest";
import { watchProcess } from "../../../../src/daemon/host/lifecycle.ts";
import type { Log } from "../../../../src/domain/index.ts";

function watched(reload: () => Promise<void> = () => Promise.resolve()) {
  const listeners = new Map<string, (reason: unknown) => void>();
  const exits: number[] = [];
  const errors: unknown[][] = [];
  const events = {
    on: (event: string, listener: (reason: unknown) => void) => listeners.set(event, listener),
    exit: (code: number) => void exits.push(code),
  };
  const log = { error: (...args: unknown[]) => errors.push(args) } as unknown as Log;
  const { stopped } = watchProcess(events, log, reload);
  return {
    stopped,
    exits,
    errors,
    emit: (name: string, it?: unknown) => listeners.get(name)?.(it),
  };
}

describe("signals", () => {
  test.each(["SIGTERM", "SIGINT"])("%s requests a graceful shutdown", async (name) => {
    const { stopped, exits, emit } = watched();
    emit(name);
    expect(await stopped).toBe(name);
    expect(exits).toEqual([]);
  });

  test("a further SIGINT ends the process at once, but a relayed SIGTERM does not", () => {
    const { exits, emit } = watched();
    emit("SIGTERM");
    emit("SIGTERM");
    expect(exits).toEqual([]);
    emit("SIGINT");
    expect(exits).toEqual([1]);
  });

  test("reloads run one after the other, also after a failed one", async () => {
    const steps: string[] = [];
    const open: { resolve: () => void; reject: (reason: Error) => void }[] = [];
    const { emit, errors } = watched(() => {
      steps.push(`reload ${steps.length + 1}`);
      return new Promise((resolve, reject) => open.push({ resolve, reject }));
    });
    emit("SIGHUP");
    emit("SIGHUP");
    await expect.poll(() => steps).toEqual(["reload 1"]);
    const failure = new Error("no such file");
    open[0]?.reject(failure);
    await expect.poll(() => steps).toEqual(["reload 1", "reload 2"]);
    expect(errors).toEqual([["the reload failed; nothing has changed", { err: failure }]]);
  });
});

describe("programming errors", () => {
  test.each(["uncaughtException", "unhandledRejection"])("%s is logged and exits 70", (event) => {
    const { exits, errors, emit } = watched();
    const bug = new TypeError("x is not a function");
    emit(event, bug);
    expect(errors).toEqual([["the daemon exits because of a programming error", { err: bug }]]);
    expect(exits).toEqual([70]);
  });
});

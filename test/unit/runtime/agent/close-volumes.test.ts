/** A real guest refuses forks only for a moment before it powers off, so its agent is scripted. */
import { constants } from "node:os";
import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import type { AgentConnection } from "../../../../src/runtime/agent/agent-connection.ts";
import { GuestError } from "../../../../src/runtime/agent/guest-stream.ts";
import { closeVolumes } from "../../../../src/runtime/agent/guest-volumes.ts";
import { SandboxExits } from "../../../../src/runtime/vm/supervision/exits.ts";
import type { DriverVolume } from "../../../../src/domain/index.ts";
import { realClock } from "../../../support/http-app.ts";

function closeInFailingGuest(error: number, closed: Promise<void>): Promise<void> {
  const open = () => ({
    get started() {
      return Promise.reject(new GuestError(error, 0));
    },
    collect: () => Promise.resolve({ bytes: Buffer.alloc(0), end: { error, code: 0, signal: 0 } }),
  });
  const connection = { protocol: 5, defaultVariables: [], open, closed };
  const volume = { mountPath: "/data", readOnly: false } as DriverVolume;
  return closeVolumes(connection as unknown as AgentConnection, [volume]);
}

test("a guest whose command has just ended gets the time to write its volumes", async () => {
  let powerOff!: () => void;
  const closed = new Promise<void>((resolve) => (powerOff = resolve));
  const onEnd = vi.fn();
  const closing = closeInFailingGuest(constants.errno.ENOMEM, closed).finally(onEnd);
  await setImmediate();
  expect(onEnd).not.toHaveBeenCalled();
  powerOff();
  await closing;
});

test("any other failure to write the volumes is reported", async () => {
  const closing = closeInFailingGuest(constants.errno.EMFILE, Promise.resolve());
  await expect(closing).rejects.toThrow("cannot sync");
});

test.each([
  ["powers off after its command's exit", true, true, true],
  ["is killed after its command's exit", true, false, false],
  ["crashes while its command runs", false, true, false],
])(
  "the daemon knows whether a guest that %s has synced",
  async (_how, hasExited, isByGuest, isSynced) => {
    const exits = new SandboxExits(() => "/nonexistent", realClock);
    const vm = { onShutdown: (listener: (isByGuest: boolean) => void) => listener(isByGuest) };
    const main = { flags: ~0, stream: { collect: async () => ({ end: { code: 0, signal: 0 } }) } };
    const agent = { connection: { ready: hasExited ? [main] : [] }, log: Promise.resolve() };
    exits.watch("box", 1, Promise.resolve(), vm as never);
    exits.listenTo("box", agent as never);
    await setImmediate();
    expect(await exits.awaitPowerOff("box")).toBe(isSynced);
  },
);

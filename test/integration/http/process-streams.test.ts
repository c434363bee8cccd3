/** Streams a process's output, on the connection itself and through a web stream. */
import { fetch } from "undici";
import { describe, expect, it, onTestFinished } from "vitest";
import type { AppDeps } from "../../../src/daemon/http/kit/ports.ts";
import { listen } from "../../../src/daemon/http/server/server.ts";
import { LIMITS } from "../../../src/domain/index.ts";
import { httpFixture } from "../../support/http-app.ts";
import { steppedClock } from "../../support/stepped-clock.ts";

const BLOCK = Buffer.alloc(65_536);
const COMMAND = JSON.stringify({ command: ["true"] });

/** Serves a process that writes that many blocks, and then exits or stays silent. */
async function serve(blocks: number, { exits = true } = {}) {
  const seen = { blocks: 0, leaves: 0 };
  const output = {
    async next() {
      if (seen.blocks++ < blocks) return { value: { from: "stdout", bytes: BLOCK } };
      return exits ? { done: true, value: { code: 0, signal: 0 } } : new Promise(() => undefined);
    },
    leave: () => seen.leaves++,
  };
  const start = async () => ({ pid: 7, output: () => output });
  const guests = { start, noteUse: () => undefined } as unknown as AppDeps["guests"];
  const clock = steppedClock();
  const { app, deps, audit } = httpFixture({ guests, clock });
  const server = await listen({ app, host: "127.0.0.1", port: 0, log: deps.log, clock });
  onTestFinished(() => {
    const closed = server.close(0);
    clock.advance(1);
    return closed;
  });
  const url = `${server.url}/v1/sandboxes/sb-1/processes`;
  return { app, url, seen, clock, audit };
}

const init = { method: "POST", headers: { "content-type": "application/json" }, body: COMMAND };
type Served = Awaited<ReturnType<typeof serve>>;

describe.each([
  ["a connection", ({ url }: Served) => fetch(url, init)],
  [
    "a caller within the daemon",
    async ({ app, url }: Served) => app.fetch(new Request(url, init), { listener: "unix" }),
  ],
])("%s", (_, send) => {
  it("gets the common headers and every event, after the audit row is written", async () => {
    const served = await serve(2);
    const response = await send(served);
    expect(served.audit).toMatchObject([{ request_id: response.headers.get("x-request-id") }]);
    expect(Object.fromEntries(response.headers)).toMatchObject({
      "content-type": "application/x-ndjson",
      "x-content-type-options": "nosniff",
    });
    const stdout = BLOCK.toString("base64");
    const events = [
      { started: { pid: 7 } },
      { stdout },
      { stdout },
      { exited: { code: 0, signal: 0 } },
    ];
    expect(await response.text()).toBe(events.map((one) => `${JSON.stringify(one)}\n`).join(""));
    expect(served.seen.leaves).toBe(0);
  });

  it("holds back a process whose output it does not read, and leaves it at its end", async () => {
    const served = await serve(100_000);
    const response = await send(served);
    await expect.poll(() => served.seen.blocks).toBeGreaterThan(0);
    await response.body?.cancel();
    await expect.poll(() => served.seen.leaves).toBe(1);
    expect(served.seen.blocks).toBeLessThan(1_000);
  });

  it("gets a blank event while the process is silent", async () => {
    const served = await serve(0, { exits: false });
    const reader = (await send(served)).body!.getReader();
    const read = async () => Buffer.from((await reader.read()).value as Uint8Array).toString();
    expect(await read()).toBe('{"started":{"pid":7}}\n');
    served.clock.advance(15_000);
    expect(await read()).toBe("{}\n");
    await reader.cancel();
  });
});

it("counts a request's body that has no length", async () => {
  const { url } = await serve(0);
  const send = async (text: string) => {
    const response = await fetch(url, { ...init, body: new Blob([text]).stream(), duplex: "half" });
    await response.text();
    return response.status;
  };
  expect(await send(COMMAND)).toBe(200);
  expect(await send(COMMAND + " ".repeat(LIMITS.commandBodyBytes))).toBe(413);
});

import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { createClient } from "../../../../src/client/api/client.ts";
import { createRestartRetry } from "../../../../src/client/api/retry.ts";
import { steppedClock } from "../../../support/stepped-clock.ts";

type Refusal = readonly [status: number, problem?: object] | "cut";
const OVERLOAD: Refusal = [429, { code: "too_many_requests", reason: "overloaded" }];
const UNREACHABLE = { code: "daemon_unreachable" };
const file = { params: { id: "one" }, query: { path: "/a" } };

describe.each(["TCP", "a Unix socket"])("over %s", (kind) => {
  /** The server first sends its `refusals`. The client's pauses take no time. */
  async function serve() {
    const [refusals, bodies] = [[] as Refusal[], [] as string[]];
    const server = createServer((request, response) => {
      const refusal = refusals.shift();
      response.setHeader("connection", "close");
      if (refusal === "cut") response.destroy();
      else if (refusal) response.writeHead(refusal[0]).end(JSON.stringify(refusal[1]));
      else {
        response.flushHeaders();
        text(request).then(
          (body) => response.end(`${bodies.push(body)}`),
          () => undefined,
        );
      }
    });
    const dir = mkdtempSync(join(tmpdir(), "tc-retry-"));
    const socketPath = kind === "TCP" ? undefined : join(dir, "socket");
    let port = 0;
    const start = () => once(server.listen(socketPath ?? { host: "127.0.0.1", port }), "listening");
    await start();
    if (kind === "TCP") port = (server.address() as AddressInfo).port;
    const time = steppedClock();
    const clock = { ...time, sleep: vi.fn(async (ms: number) => time.advance(ms)) };
    const target = { origin: `http://127.0.0.1:${port}`, socketPath, name: "", dataDir: "" };
    const client = createClient(target, undefined, createRestartRetry({ clock, err: vi.fn() }));
    onTestFinished(() => {
      client.close();
      server.close().closeAllConnections();
      rmSync(dir, { recursive: true });
    });
    return { client, clock, refusals, bodies, start, stop: () => once(server.close(), "close") };
  }

  test("refused bytes are sent again, and so is a stream that waits for the response", async () => {
    const { client, refusals, bodies } = await serve();
    const waiting = { stream: Readable.from([Buffer.from("b")]), sendsAfterResponse: true };
    for (const body of [{ stream: Buffer.from("a") }, waiting]) {
      refusals.push(OVERLOAD, OVERLOAD);
      await client.call("PUT /v1/sandboxes/{id}/files", { ...file, ...body });
    }
    expect(bodies).toEqual(["a", "b"]);
  });

  test("a first call without a daemon fails at once, and releases its stream", async () => {
    const { client, clock, stop } = await serve();
    await stop();
    const stream = Readable.from([]);
    await expect(client.call("POST /v1/import", { stream })).rejects.toMatchObject({
      ...UNREACHABLE,
      cause: { syscall: "connect" },
    });
    expect([clock.monotonic(), stream.destroyed]).toEqual([0, true]);
  });

  test("a later call waits for the daemon, and then sends its whole stream", async () => {
    const { client, clock, bodies, start, stop } = await serve();
    await client.call("GET /healthz");
    await stop();
    clock.sleep.mockImplementationOnce(async () => {
      await start();
    });
    await client.call("POST /v1/import", { stream: Readable.from([Buffer.from("all")]) });
    expect(bodies).toEqual(["", "all"]);
  });

  test("a series of calls waits for 45 s in each outage", async () => {
    const { client, clock, start, stop } = await serve();
    for (const outages of [1, 2]) {
      await client.call("GET /healthz");
      await stop();
      for (let call = 0; call < 3; call++)
        await expect(client.call("POST /v1/gc")).rejects.toMatchObject(UNREACHABLE);
      expect(clock.monotonic() / 45_000).toBeCloseTo(outages, 1);
      await start();
    }
  });

  test("attempts that take long count for the limit", async () => {
    const { client, clock, stop } = await serve();
    await client.call("GET /healthz");
    await stop();
    clock.sleep.mockImplementation(async () => clock.advance(60_000));
    await expect(client.call("POST /v1/gc")).rejects.toMatchObject(UNREACHABLE);
    expect(clock.sleep).toHaveBeenCalledOnce();
  });

  test.each<[Refusal, string[]]>([
    [
      [503, { code: "daemon_draining", reason: "not_started" }],
      ["GET", "DELETE", "POST"],
    ],
    [
      [503, { code: "daemon_draining" }],
      ["GET", "DELETE"],
    ],
    [[502], ["GET", "DELETE"]],
    [[503], ["GET", "DELETE"]],
    ["cut", ["GET", "DELETE"]],
    [[504], []],
    [[503, { code: "no_quorum" }], []],
  ])("after %j, only %j are repeated", async (refusal, expected) => {
    const { client, refusals } = await serve();
    await client.call("GET /healthz");
    const repeated: string[] = [];
    for (const [method, call] of Object.entries<() => Promise<unknown>>({
      GET: () => client.call("GET /healthz"),
      DELETE: () => client.call("DELETE /v1/sandboxes/{id}/files", file),
      POST: () => client.call("POST /v1/gc"),
    })) {
      refusals.push(refusal);
      await call().then(
        () => repeated.push(method),
        () => undefined,
      );
    }
    expect(repeated).toEqual(expected);
  });

  test("a deletion waits for the outcome of its cut attempt, and fails if nobody knows it", async () => {
    const { client, refusals, bodies } = await serve();
    await client.call("GET /healthz");
    refusals.push(
      "cut",
      [409, { code: "idempotency_in_progress" }],
      [503, { code: "peer_unreachable" }],
      [409, { code: "idempotency_outcome_unknown" }],
    );
    await expect(client.call("DELETE /v1/sandboxes/{id}/files", file)).rejects.toMatchObject(
      UNREACHABLE,
    );
    expect([refusals, bodies]).toEqual([[], [""]]);
  });

  test("a stream that fails gives its own error, and is not taken for complete", async () => {
    const { client, bodies } = await serve();
    const cause = new Error("a bad disk");
    async function* fail() {
      yield Buffer.from("a part");
      throw cause;
    }
    for (const sendsAfterResponse of [false, true])
      for (const stream of [fail(), Readable.from(fail())]) {
        const call = client.call("POST /v1/import", { stream, sendsAfterResponse });
        await expect(call).rejects.toMatchObject({ code: "invalid_request", cause });
      }
    expect(bodies).toEqual([]);
  });
});

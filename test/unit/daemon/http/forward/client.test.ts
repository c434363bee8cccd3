/** Tests requests to another member, against a real HTTP server on the loopback address. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { connect, type AddressInfo, type Socket } from "node:net";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test, vi } from "vitest";
import {
  requestMember,
  type MemberRequest,
} from "../../../../../src/daemon/http/forward/client.ts";
import { parseForwardedCaller } from "../../../../../src/daemon/http/kit/forwarded-caller.ts";
import { CALLER_HEADER } from "../../../../../src/daemon/http/kit/ports.ts";
import { realClock } from "../../../../support/http-app.ts";

const onBehalfOf = { caller: { actor: "token:a", role: "use" }, from: "unix", via: "a" } as const;
const REQUEST = { method: "POST", path: "/x?y=1", onBehalfOf };

async function startMember(listener: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const sockets: Socket[] = [];
  const relay = {
    async connect() {
      const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
      sockets.push(socket);
      await once(socket, "connect");
      return socket;
    },
  };
  return {
    send: (more: Partial<MemberRequest> = {}) => requestMember(relay, "b", { ...REQUEST, ...more }),
    closed: () => expect.poll(() => sockets.map((one) => one.destroyed)).toEqual([true]),
  };
}

test("a request names its caller, despite its headers, and closes its connection", async () => {
  const { send, closed } = await startMember((request, response) => {
    const caller = parseForwardedCaller(String(request.headers[CALLER_HEADER]));
    const { url, headers } = request;
    void text(request).then((body) =>
      response.end(JSON.stringify({ url, host: headers.host, caller, body })),
    );
  });
  const response = await send({ body: "hello", headers: { host: "x", [CALLER_HEADER]: "other" } });
  expect(JSON.parse(await text(response))).toEqual({
    url: "/x?y=1",
    host: "localhost",
    caller: onBehalfOf,
    body: "hello",
  });
  await closed();
});

test("the response arrives while the request's body is still being sent", async () => {
  const { send } = await startMember((request, response) => void request.pipe(response));
  const body = new PassThrough();
  body.write("first ");
  const response = await send({ body });
  body.end("second");
  expect(await text(response)).toBe("first second");
});

test("a member that cuts the connection is unreachable", async () => {
  const { send } = await startMember((request) => void request.socket.destroy());
  await expect(send()).rejects.toMatchObject({ code: "peer_unreachable" });
});

test("a member that does not respond in time is unreachable", async () => {
  const { send, closed } = await startMember(() => undefined);
  await expect(send({ timeout: { clock: realClock, ms: 1 } })).rejects.toMatchObject({
    code: "peer_unreachable",
    cause: { message: "no response within 1 ms" },
  });
  await closed();
});

test("an abort ends the response's body", async () => {
  const { send, closed } = await startMember((_request, response) => void response.write("a"));
  const abort = new AbortController();
  const body = text(await send({ signal: abort.signal }));
  abort.abort();
  await expect(body).rejects.toThrow("aborted");
  await closed();
});

test("a request that was aborted while connecting is not sent", async () => {
  const listener = vi.fn();
  const { send, closed } = await startMember(listener);
  await expect(send({ signal: AbortSignal.abort() })).rejects.toThrow("has cut the connection");
  await closed();
  expect(listener).not.toHaveBeenCalled();
});

test("the names of headers are sent capitalized", async () => {
  const { send } = await startMember(({ rawHeaders }, response) => response.end(rawHeaders.join()));
  const response = await send({ headers: { "x-forwarded-host": "a-b" } });
  expect(await text(response)).toContain("X-Forwarded-Host,a-b,Host,localhost,");
});

/** Whom a daemon without tokens admits over TCP, with real users and a real socket. */
import { once } from "node:events";
import { chmod, chown, mkdir, mkdtemp, rm } from "node:fs/promises";
import { request, type IncomingMessage } from "node:http";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { WebSocket } from "ws";
import { listen } from "../../../src/daemon/http/server/server.ts";
import { BODY_PROTOCOL } from "../../../src/system/body-socket.ts";
import { findConnectionOwner } from "../../../src/system/connection-owner.ts";
import { httpFixture } from "../../support/http-app.ts";
import { NOBODY, connectAs } from "../../support/other-user.ts";

/** No database of users has this id. */
const UNLISTED = 54_321;

async function serve({ group = 0, homeMode = 0o755 } = {}) {
  const home = await mkdtemp(join(tmpdir(), "tc-users-"));
  const dataDir = join(home, "data");
  const socketPath = join(dataDir, "socket");
  await mkdir(dataDir);
  const { app, audit, deps } = httpFixture();
  const { log, clock } = deps;
  const server = await listen({ app, host: "127.0.0.1", port: 0, socketPath, log, clock });
  onTestFinished(async () => {
    await server.close(1_000);
    await rm(home, { recursive: true });
  });
  await Promise.all([chown(dataDir, 0, group), chown(socketPath, 0, group)]);
  await Promise.all([chmod(dataDir, 0o750), chmod(home, homeMode)]);
  return { url: server.url, audit };
}

async function getAs(uid: number, url: string, path = "/v1/templates") {
  const sent = request(url + path, { createConnection: () => connectAs(uid, url) }).end();
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  return { status: response.statusCode, text: await text(response) };
}

it.each([
  ["root", 0, {}, 200],
  ["a member of the socket's group", NOBODY, { group: NOBODY }, 200],
  ["a user outside that group", NOBODY, {}, 401],
  ["a user without an entry in the database", UNLISTED, { group: NOBODY }, 401],
  ["a member who cannot enter a folder above", NOBODY, { group: NOBODY, homeMode: 0o700 }, 401],
])("%s gets the status that the socket's permissions give", async (_who, uid, host, status) => {
  const { url } = await serve(host);
  expect((await getAs(uid, url)).status).toBe(status);
});

it("tells another user how to get access, and shows that user the health checks", async () => {
  const { url } = await serve();
  expect((await getAs(NOBODY, url)).text).toMatch(/join the group of its socket.*token create/);
  expect((await getAs(NOBODY, url, "/healthz")).status).toBe(200);
});

it.each([
  [{}, "unauthorized"],
  [{ group: NOBODY }, "driver_unsupported"],
])("a WebSocket's request counts as that of the handshake's user", async (host, result) => {
  const { url, audit } = await serve(host);
  const createConnection = () => connectAs(NOBODY, url) as Socket;
  const socket = new WebSocket(`${url}/v1/sandboxes/a/ports/80`, BODY_PROTOCOL, {
    createConnection,
    headers: { "content-type": "application/octet-stream" },
  });
  await once(socket, "message");
  socket.terminate();
  await expect.poll(() => audit.map((row) => row.result)).toEqual([result]);
});

async function connectPair(host: string, to: string): Promise<[Socket, Socket]> {
  const server = createServer({ allowHalfOpen: true }).listen({ host, port: 0 });
  await once(server, "listening");
  const client = connect({ host: to, port: (server.address() as AddressInfo).port });
  const [accepted] = (await once(server, "connection")) as [Socket];
  onTestFinished(() => {
    for (const socket of [client, accepted]) socket.destroy();
    server.close();
  });
  return [client, accepted];
}

it.each([
  ["127.0.0.1", "127.0.0.1"],
  ["127.0.0.2", "127.0.0.2"],
  ["::1", "::1"],
  ["::ffff:127.0.0.1", "127.0.0.1"],
])("finds the owner of a connection to %s", async (host, to) => {
  const [, accepted] = await connectPair(host, to);
  expect(findConnectionOwner(accepted)).toBe(process.geteuid?.());
});

it("finds no owner of a closed connection, although the kernel names root", async () => {
  const [client, accepted] = await connectPair("127.0.0.1", "127.0.0.1");
  await once(client.destroy(), "close");
  expect(findConnectionOwner(accepted)).toBeUndefined();
});

it("does not take a listener for the other end of a connection", async () => {
  const [, { localAddress, localPort }] = await connectPair("127.0.0.1", "127.0.0.1");
  const ends = { remoteAddress: localAddress, remotePort: localPort, localAddress, localPort: 1 };
  expect(findConnectionOwner(ends)).toBeUndefined();
});

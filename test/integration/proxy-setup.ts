/** The proxy between real clients and servers. Tests write the filter's preamble. */
import { once } from "node:events";
import {
  createServer as createHttpServer,
  request,
  type IncomingMessage,
  type RequestOptions,
} from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { createServer as createHttpsServer } from "node:https";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { connect as connectTls, createSecureContext } from "node:tls";
import { afterAll, afterEach, beforeEach } from "vitest";
import { createAuthority, issueCertificate } from "../../src/daemon/proxy/certificates.ts";
import { ConnectionBudget, createBudget } from "../../src/daemon/proxy/connection-budget.ts";
import type { RoutedPolicy } from "../../src/daemon/proxy/proxy-client.ts";
import { ProxyServer } from "../../src/daemon/proxy/server.ts";
import type { LoggedRequest } from "../../src/domain/index.ts";
import { realClock } from "../../src/system/clock.ts";
import {
  VALUE,
  createUpstreamProxy,
  listenLocally,
  openSecretServer,
} from "../support/secret-server.ts";

export const TOKEN = "t".repeat(32);
export const PLACEHOLDER = "tc_placeholder_0123456789abcdef0123456789abcdef";
export const MASK = "*".repeat(VALUE.length);
export const authorization = `Bearer ${PLACEHOLDER}`;

/** Starts the proxy and its servers, and registers their hooks in the calling test file. */
export async function useProxy() {
  const web = await openSecretServer();
  const stranger = await openSecretServer();
  const authority = await createAuthority("acme", Date.now());
  const old = createHttpsServer(
    await issueCertificate(web.authority, "localhost", Date.now()),
    web.handle as never,
  );
  const upstream = createUpstreamProxy(web.port);
  const [oldPort, plainPort, upstreamPort] = [
    await listenLocally(old),
    await listenLocally(createHttpServer(web.handle as never)),
    await listenLocally(upstream.server),
  ];
  const PORTS = [web.port, stranger.port, oldPort, plainPort, upstreamPort];
  const policy = {} as RoutedPolicy;
  const logged: LoggedRequest[] = [];
  const budget = createBudget(16_384, 1);
  /** Counts the guest's connections that the proxy has not closed. */
  const countOpen = () => budget.counters[1];
  const secureContext = createSecureContext({ ca: web.authority.certificate });
  const proxy = new ProxyServer({
    clock: realClock,
    budget: new ConnectionBudget(budget, 0),
    readTrust: async () => secureContext,
    loadPolicy: async () => ({ ...policy }),
    onRequest: (_id, one) => logged.push(one),
  });
  const proxyPort = await proxy.listen();

  beforeEach(() => {
    logged.length = 0;
    web.seen.length = 0;
    for (const key of Object.keys(policy)) Reflect.deleteProperty(policy, key);
    Object.assign(policy, {
      guestId: "sb",
      authority,
      secrets: [
        {
          name: "KEY",
          hosts: PORTS.map((port) => `localhost:${port}`),
          placeholders: [PLACEHOLDER],
          value: VALUE,
        },
      ],
      node: {
        mode: "internet",
        allow: PORTS.map((port) => `127.0.0.1:${port}`),
        deny: [],
        hosts: [],
      },
    } satisfies RoutedPolicy);
    proxy.add(TOKEN);
  });
  afterEach(() => proxy.remove(TOKEN));
  afterAll(() => proxy.close());

  const change = (fields: Partial<RoutedPolicy>) => {
    Object.assign(policy, fields);
    return proxy.refresh(TOKEN);
  };

  async function redirect(port: number, token = TOKEN): Promise<Socket> {
    const socket = connect(proxyPort, "127.0.0.1").on("error", () => undefined);
    await new Promise((resolve) =>
      socket.write(
        Buffer.from([...Buffer.from(token), 10, 0, 2, 2, port >> 8, port & 255, 1]),
        resolve,
      ),
    );
    return socket;
  }

  async function open({
    port = web.port,
    servername = "localhost",
    ca = authority.certificate,
    ALPNProtocols = ["http/1.1"],
    token = TOKEN,
  } = {}) {
    const socket = connectTls({
      socket: await redirect(port, token),
      servername,
      ca,
      ALPNProtocols,
    });
    await once(socket, "secureConnect");
    return socket.on("error", () => undefined);
  }

  async function send({ port = web.port, ...options }: RequestOptions = {}, given?: Socket) {
    const socket = given ?? (await open({ port: Number(port) }));
    const [response] = (await once(
      request({
        port,
        headers: { authorization },
        ...options,
        createConnection: () => socket,
      }).end(),
      "response",
    )) as [IncomingMessage];
    return {
      status: response.statusCode,
      echo: response.headers["x-echo"],
      body: await text(response),
    };
  }

  async function openHttp2() {
    const socket = await open({ ALPNProtocols: ["h2"] });
    return connectHttp2(`https://${web.host}`, { createConnection: () => socket }).on(
      "error",
      () => undefined,
    );
  }

  return {
    web,
    stranger,
    old,
    upstream,
    oldPort,
    plainPort,
    upstreamPort,
    proxy,
    policy,
    logged,
    countOpen,
    change,
    redirect,
    open,
    send,
    openHttp2,
  };
}

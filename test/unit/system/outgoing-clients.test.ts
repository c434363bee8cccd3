/** Keeps a new client from connecting with the defaults of Node.js instead of `connectTcp`. */
import { readFileSync, readdirSync } from "node:fs";
import { expect, test } from "vitest";

const SOURCE = new URL("../../../src/", import.meta.url);

const MODULES =
  /^(?:node:)?(?:net|tls|https?|http2)$|^(?:undici|ws|socks|s3mini|@libp2p\/tcp)$|exporter/;
/** Exports of these modules that cannot open a connection. */
const HARMLESS =
  /^(?:type |create\w*Server|createSecureContext|isIP|BlockList|SocketAddress|Server|IncomingMessage|Http2Server|STATUS_CODES|WebSocketServer|rootCertificates|constants|sensitiveHeaders|validateHeader)/;

/** The files that may import more, and why they miss no address. */
const CLIENTS: Readonly<Record<string, readonly string[]>> = {
  "opens the connections": ["system/tcp.ts"],
  "uses connectTcp, createAgent, createConnector or createRoute": [
    "client/api/client.ts",
    "client/api/socket-exchange.ts",
    "cli/import-cubesandbox/service.ts",
    "daemon/host/tracing/otlp.ts",
    "images/source/connector.ts",
    "images/source/http-transport.ts",
    "images/source/proxy-route.ts",
    "daemon/start/bucket-client.ts",
    "daemon/start/proxy-check.ts",
    "gossip/discovery/client.ts",
    "gossip/libp2p/links.ts",
    "system/http-agent.ts",
  ],
  "tries all addresses of lookUpAddresses at once": ["gossip/channels/fetching.ts"],
  "is given an open connection": [
    "client/docker-api/buildkit/grpc.ts",
    "system/threads/lent-connection.ts",
    "daemon/http/forward/client.ts",
    "daemon/http/gateway/port-options.ts",
    "daemon/http/kit/bulk-body.ts",
    "daemon/http/kit/lend-connection.ts",
    "daemon/proxy/connection.ts",
    "daemon/proxy/http1.ts",
    "daemon/proxy/http2.ts",
    "system/outgoing/tunnels.ts",
    "runtime/agent/agent-connection.ts",
    "runtime/vm/workers/lent-folder.ts",
  ],
  "connects to a Unix socket, or to a guest's port on this host": [
    "client/docker-api/server.ts",
    "client/mcp/folder-claims.ts",
    "daemon/http/gateway/reach.ts",
    "daemon/http/server/server.ts",
    "runtime/agent/readiness.ts",
    "runtime/agent/unix-socket.ts",
    "runtime/exec/check/context.ts",
    "runtime/nbd/guest-disk.ts",
    "runtime/qemu/process/spawner-process.ts",
    "runtime/vm/operations/held-ports.ts",
  ],
};

function canConnect(text: string): boolean {
  const imports = [...text.matchAll(/^import (?!type )([^;"]+) from "([^"]+)"/gm)];
  const names = imports.flatMap(([, list = "", from = ""]) =>
    MODULES.test(from) ? list.split(/[{},]/).map((name) => name.trim()) : [],
  );
  const loaded = [...text.matchAll(/\b(?:import|require|getBuiltinModule)\("([^"]+)"\)/g)];
  const code = text.replaceAll(/\/\*[^]*?\*\/|^\s*\/\/.*/gm, "");
  const hasOwnFetch = /\bfetch(?:: Fetch| =|: \(\w+: Request)|\{ fetch\b|function fetch\b/.test(
    code,
  );
  return (
    names.some((name) => name !== "" && !HARMLESS.test(name)) ||
    loaded.some(([, from = ""]) => MODULES.test(from)) ||
    /globalThis\.fetch|new (?:WebSocket|EventSource)\(/.test(code) ||
    (!hasOwnFetch && /(?:await|return|void|=>?|\()\s*fetch\(/.test(code))
  );
}

test.each([
  'import { isIP, connect as open } from "node:net";',
  'import https from "node:https";',
  'import {\n  request,\n  type Dispatcher,\n} from "undici";',
  'const { get } = await import("node:http");',
  "const response = await fetch(url);",
])("a client is recognized by %j", (text) => {
  expect(canConnect(text)).toBe(true);
});

test("every file that can open a connection is known to try all addresses of a name", () => {
  const found = readdirSync(SOURCE, { recursive: true, encoding: "utf8" }).filter(
    (path) => path.endsWith(".ts") && canConnect(readFileSync(new URL(path, SOURCE), "utf8")),
  );
  const advice = "connect with system/tcp.ts, and list the file in this test";
  expect(found.sort(), advice).toEqual(Object.values(CLIENTS).flat().sort());
});

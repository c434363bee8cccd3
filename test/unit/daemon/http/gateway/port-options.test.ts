import { once } from "node:events";
import { createServer } from "node:https";
import { connect, type AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { readFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { sendRequest } from "../../../../../src/daemon/http/forward/client.ts";
import { securePort } from "../../../../../src/daemon/http/gateway/port-options.ts";
import type { SandboxInfo } from "../../../../../src/domain/index.ts";
import { makeDomain } from "../../../../support/e2b-domain.ts";
import { joinStreams } from "../../../../../src/system/join-streams.ts";

test("a port that is listed as HTTPS is reached with any certificate", async () => {
  const domain = makeDomain();
  const key = readFileSync(domain.daemonEnv["TEMPLATECENTER_TLS_KEY_FILE"]!);
  domain.remove();
  const server = createServer({ key, cert: domain.ca }, (_, response) => response.end("secure"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  // A connection to a guest is a stream, not a socket.
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const stream = joinStreams({ readable: socket, writable: socket });
  const connection = await securePort(stream, { https_ports: [443] } as SandboxInfo, 443);
  expect(await text(await sendRequest(connection, { method: "GET", path: "/" }))).toBe("secure");
});

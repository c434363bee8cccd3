/** The calls on a sandbox. */
import { text } from "node:stream/consumers";
import { once } from "node:events";
import { type AddressInfo, type Socket, createServer } from "node:net";
import {
  AppError,
  LOG_HEADERS,
  describeDroppedLog,
  toLogNotice,
  isErrorCode,
  parseHttpRule,
  invalidField,
} from "../../domain/core.ts";
import { type Client, withCallOptions } from "../api/client.ts";
import { deleteSandbox, changeSandbox, awaitExitCode } from "../sandboxes/lifecycle.ts";
import { readSandboxTimeout } from "./aliases.ts";
import { commitSandbox } from "./commit.ts";
import { preferAbortReason, readResponse, SILENT_IO } from "./connection.ts";
import { attachToCommand, execCommand, spawnCommand } from "./exec.ts";
import { toFiles } from "./files.ts";
import { toRules } from "./rules.ts";
import { toSnapshot } from "./snapshot.ts";
import type { ForwardedPort, Sandbox, ForwardOptions } from "./types.ts";
import { BY_DAEMON, NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";
import { forwardSocket } from "../sandboxes/port-tunnel.ts";

const ATTACH_OPTIONS = ["signal", "onText", "onStdout", "onStderr", "maxOutputBytes"];
const EXEC_OPTIONS = [
  ...ATTACH_OPTIONS,
  "env",
  "user",
  "cwd",
  "working_dir",
  "timeoutMs",
  "timeout_s",
  "input",
  "terminal",
];

const LOOPBACK = "127.0.0.1";

/**
 * Gives a port of a sandbox an address on this machine. A tunnel works with any node, and needs
 * neither a token in the URL nor a name in DNS.
 */
async function forwardPort(
  client: Client,
  sandboxId: string,
  port: number,
  { localPort = 0 }: ForwardOptions = {},
): Promise<ForwardedPort> {
  if (!Number.isInteger(port) || port < 1 || port > 65_535)
    throw invalidField("/port", "must be a number from 1 to 65535");
  // A connection could report a missing sandbox only by a reset.
  await client.call("GET /v1/sandboxes/{id}", { params: { id: sandboxId } });
  const sockets = new Set<Socket>();
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    sockets.add(socket.once("close", () => sockets.delete(socket)));
    void forwardSocket(SILENT_IO, client, { sandboxId, port }, socket);
  });
  await once(server.listen({ port: localPort, host: LOOPBACK }), "listening");
  server.on("error", (error) => process.emitWarning(error));
  const local = (server.address() as AddressInfo).port;
  return {
    host: LOOPBACK,
    port: local,
    url: `http://${LOOPBACK}:${local}`,
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

export function toSandbox(client: Client, id: string): Sandbox {
  const params = { id };
  const forwarded: ForwardedPort[] = [];
  const sandbox: Sandbox = {
    id,
    files: toFiles(client, id),
    info: () => client.call("GET /v1/sandboxes/{id}", { params }),
    exec: (command, options) => execCommand(client, id, command, options),
    spawn: (command, options) => spawnCommand(client, id, command, options),
    attach: (pid, options) => attachToCommand(client, id, pid, options),
    listProcesses: async () =>
      (await client.call("GET /v1/sandboxes/{id}/processes", { params, silenceMs: 0 })).items,
    async forwardPort(port, options) {
      const listener = await forwardPort(client, id, port, options);
      forwarded.push(listener);
      return listener;
    },
    async setTimeout(options) {
      const { timeoutMs, ...fields } = { timeoutMs: undefined, ...options };
      const timeout_s = readSandboxTimeout({ ...options });
      if (timeout_s === undefined)
        throw new AppError("invalid_request", "setTimeout takes { timeoutMs } or { timeout_s }");
      return client.call("PUT /v1/sandboxes/{id}/timeout", {
        params,
        body: { ...fields, timeout_s },
      });
    },
    async snapshot(body = {}) {
      const request = { params, body, silenceMs: 0 };
      const { snapshot_id } = await client.call("POST /v1/sandboxes/{id}/snapshots", request);
      return toSnapshot(client, snapshot_id);
    },
    commit: (options) => commitSandbox(client, id, options),
    async rollback(snapshot) {
      const body = { snapshot_id: typeof snapshot === "string" ? snapshot : snapshot.id };
      await client.call("POST /v1/sandboxes/{id}/rollback", { params, body, silenceMs: 0 });
    },
    async logs() {
      const response = await client.stream("GET /v1/sandboxes/{id}/log", { params });
      const dropped = describeDroppedLog(response.headers[LOG_HEADERS.droppedBytes]);
      return toLogNotice(dropped) + (await text(readResponse(client, response, undefined)));
    },
    wait: ({ signal } = {}) =>
      awaitExitCode(withCallOptions(client, { signal }), id).catch(preferAbortReason(signal)),
    pause: (body = {}) => changeSandbox(client, id, "pause", body),
    resume: (body = {}) => changeSandbox(client, id, "resume", body),
    stop: (body = {}) => changeSandbox(client, id, "stop", body),
    start: (body = {}) => changeSandbox(client, id, "start", body),
    async fork(body = {}) {
      const { items } = await changeSandbox(client, id, "fork", body);
      const copies = items.flatMap(({ sandbox }) =>
        sandbox ? toSandbox(client, sandbox.sandbox_id) : [],
      );
      const [first, ...others] = copies;
      if (first !== undefined && copies.length === items.length) return [first, ...others];
      await Promise.allSettled(copies.map((copy) => copy.delete()));
      const { code = "", detail } = items.find(({ error }) => error)?.error ?? {};
      throw new AppError(isErrorCode(code) ? code : "internal", detail);
    },
    changeEgress: async ({ add_rules, ...change }) =>
      client.call("POST /v1/sandboxes/{id}/egress/changes", {
        params,
        body: { ...change, add_rules: add_rules && toRules(add_rules, parseHttpRule) },
      }),
    checkRequest: (method, url) =>
      client.call("GET /v1/sandboxes/{id}/egress/check", { params, query: { method, url } }),
    delete() {
      for (const listener of forwarded.splice(0)) listener.close();
      return deleteSandbox(client, id, true);
    },
  };
  return withOptionChecks("sandbox", sandbox, {
    info: NO_OPTIONS,
    exec: [1, EXEC_OPTIONS],
    spawn: [1, [...EXEC_OPTIONS, "stdin"]],
    attach: [1, ATTACH_OPTIONS],
    listProcesses: NO_OPTIONS,
    forwardPort: [1, ["localPort"]],
    setTimeout: BY_DAEMON,
    snapshot: BY_DAEMON,
    commit: BY_DAEMON,
    rollback: [1, []],
    logs: NO_OPTIONS,
    wait: [0, ["signal"]],
    pause: BY_DAEMON,
    resume: BY_DAEMON,
    stop: BY_DAEMON,
    start: BY_DAEMON,
    fork: BY_DAEMON,
    changeEgress: BY_DAEMON,
    checkRequest: [2, []],
    delete: NO_OPTIONS,
  });
}

/** The calls on a sandbox. */
import { text } from "node:stream/consumers";
import {
  AppError,
  LOG_HEADERS,
  describeDroppedLog,
  toLogNotice,
  isErrorCode,
  parseHttpRule,
} from "../../domain/core.ts";
import { type Client, withCallOptions } from "../api/client.ts";
import { deleteSandbox } from "../sandboxes/deletion.ts";
import { changeSandbox } from "../sandboxes/lifecycle.ts";
import { readSandboxTimeout } from "./aliases.ts";
import { preferAbortReason, readResponse } from "./connection.ts";
import { attachToCommand, execCommand, spawnCommand } from "./exec.ts";
import { toFiles } from "./files.ts";
import { forwardPort } from "./ports.ts";
import { toRules } from "./rules.ts";
import { toSnapshot } from "./snapshot.ts";
import type { ForwardedPort, Sandbox } from "./types.ts";
import { BY_DAEMON, NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";
import { awaitExitCode } from "../sandboxes/exit-code.ts";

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

/** The calls on a sandbox. */
import { text } from "node:stream/consumers";
import { AppError, isErrorCode, parseHttpRule } from "../../domain/core.ts";
import { type Client, withCallOptions } from "../api/client.ts";
import { deleteSandbox } from "../sandboxes/deletion.ts";
import { changeSandbox } from "../sandboxes/lifecycle.ts";
import { preferAbortReason, readResponse } from "./connection.ts";
import { execCommand } from "./exec.ts";
import { toFiles } from "./files.ts";
import { toRules } from "./rules.ts";
import type { Sandbox } from "./types.ts";
import { awaitExitCode } from "../sandboxes/exit-code.ts";

export function toSandbox(client: Client, id: string): Sandbox {
  const params = { id };
  return {
    id,
    files: toFiles(client, id),
    info: () => client.call("GET /v1/sandboxes/{id}", { params }),
    exec: (command, options) => execCommand(client, id, command, options),
    async logs() {
      const response = await client.stream("GET /v1/sandboxes/{id}/log", { params });
      return text(readResponse(client, response, undefined));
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
    delete: () => deleteSandbox(client, id, true),
  };
}

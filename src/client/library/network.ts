/** The calls on a private network. */
import { qualifiedName } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type * as Api from "../api/schema.ts";
import type { Network } from "./types.ts";
import { BY_DAEMON, NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";

export function toNetwork(client: Client, { project, name }: Api.Network): Network {
  const network = qualifiedName(project, name);
  const params = { name: network };
  const calls: Network = {
    name,
    info: () => client.call("GET /v1/networks/{name}", { params }),
    connect: ({ id }, body = {}) =>
      client.call("PUT /v1/sandboxes/{id}/networks/{network}", { params: { id, network }, body }),
    disconnect: ({ id }) =>
      client.call("DELETE /v1/sandboxes/{id}/networks/{network}", { params: { id, network } }),
    pause: () => client.call("POST /v1/networks/{name}/pause", { params, silenceMs: 0 }),
    resume: () => client.call("POST /v1/networks/{name}/resume", { params, silenceMs: 0 }),
    async fork(body = {}) {
      const { items } = await client.call("POST /v1/networks/{name}/fork", {
        params,
        body,
        silenceMs: 0,
      });
      return items.map((copy) => toNetwork(client, copy));
    },
    delete: () => client.call("DELETE /v1/networks/{name}", { params }),
  };
  return withOptionChecks("network", calls, {
    info: NO_OPTIONS,
    connect: BY_DAEMON,
    disconnect: [1, []],
    pause: NO_OPTIONS,
    resume: NO_OPTIONS,
    fork: BY_DAEMON,
    delete: NO_OPTIONS,
  });
}

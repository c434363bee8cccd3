/** Leads the daemon's own HTTP clients through a proxy. */
import type { Agent, ClientRequest } from "node:http";
import type { AgentOptions } from "node:https";
import type { SecureContext } from "node:tls";
import { realClock } from "../clock.ts";
import { createAgent } from "../http-agent.ts";
import { connectTcp, type Connect } from "../tcp.ts";
import { speaksHttp, toEndpoint, type NamedProxy } from "./proxies.ts";
import { connectionError } from "./proxy-error.ts";
import { greetProxy, openTunnel, toLoginHeaders } from "./tunnels.ts";

/** Many proxies open tunnels only to port 443, and take plain HTTP as requests with a whole URL. */
export const forwardsRequests = ({ url }: NamedProxy, protocol: string): boolean =>
  protocol === "http:" && speaksHttp(url);

/** @param secureContext the authorities of a proxy that itself speaks TLS */
export const connectThrough =
  (proxy: NamedProxy, protocol: string, secureContext: SecureContext | undefined): Connect =>
  async ({ host, port, timeoutMs, signal }) => {
    const deps = { clock: realClock, secureContext, timeoutMs };
    const socket = await connectTcp({ ...toEndpoint(proxy.url), timeoutMs, signal }).catch(
      (error: unknown) => Promise.reject(connectionError(proxy.url, error)),
    );
    const end = () => socket.destroy();
    signal?.addEventListener("abort", end);
    try {
      return forwardsRequests(proxy, protocol)
        ? await greetProxy(socket, proxy, deps)
        : await openTunnel(socket, proxy, { host, port }, deps);
    } catch (error) {
      end();
      throw error;
    } finally {
      signal?.removeEventListener("abort", end);
    }
  };

/** Like `createAgent`, with connections through the proxy if there is one. */
export function createProxyAgent(
  proxy: NamedProxy | undefined,
  protocol: string,
  connectMs: number,
  options: AgentOptions,
): Agent {
  if (proxy === undefined) return createAgent(protocol, connectMs, options);
  const connect = connectThrough(proxy, protocol, options.secureContext);
  const agent = createAgent(protocol, connectMs, options, connect) as Agent & {
    addRequest(request: ClientRequest, target: object): void;
  };
  if (!forwardsRequests(proxy, protocol)) return agent;
  const addRequest = agent.addRequest.bind(agent);
  // Node.js calls this before it writes the request's head.
  agent.addRequest = (request, target) => {
    request.path = `http://${String(request.getHeader("host"))}${request.path}`;
    for (const [name, value] of Object.entries(toLoginHeaders(proxy.url)))
      request.setHeader(name, value);
    addRequest(request, target);
  };
  return agent;
}

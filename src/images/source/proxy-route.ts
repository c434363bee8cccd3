/** Gives undici's clients their connections: direct ones, or those of a proxy. */
import { Agent, type Dispatcher } from "undici";
import type { NamedProxy } from "../../system/outgoing/proxies.ts";
import { connectThrough, forwardsRequests } from "../../system/outgoing/proxy-clients.ts";
import { LOGIN_STATUS, loginError } from "../../system/outgoing/proxy-error.ts";
import { toLoginHeaders } from "../../system/outgoing/tunnels.ts";
import { createConnector, type ConnectorOptions } from "./connector.ts";

type RouteOptions = Omit<Agent.Options, "connect"> & { readonly connect: ConnectorOptions };

/** The clients pass their headers as an object. */
const forwardBy =
  ({ url }: NamedProxy): Dispatcher.DispatcherComposeInterceptor =>
  (dispatch) =>
  (options, handler) => {
    const path = `${new URL(options.origin ?? "").origin}${options.path}`;
    const headers = { ...(options.headers as Record<string, string>), ...toLoginHeaders(url) };
    return dispatch(
      { ...options, path, headers },
      {
        onRequestStart: (...input) => handler.onRequestStart?.(...input),
        onResponseStart(controller, status, ...rest) {
          if (status === LOGIN_STATUS) controller.abort(loginError(url));
          else handler.onResponseStart?.(controller, status, ...rest);
        },
        onResponseData: (...input) => handler.onResponseData?.(...input),
        onResponseEnd: (...input) => handler.onResponseEnd?.(...input),
        onResponseError: (...input) => handler.onResponseError?.(...input),
      },
    );
  };

/** The result takes only requests with that protocol. */
export function createRoute(
  { connect: given, ...options }: RouteOptions,
  protocol: string,
  proxy: NamedProxy | undefined,
): Dispatcher {
  const connect = proxy && connectThrough(proxy, protocol, given.secureContext);
  const agent = new Agent({ ...options, connect: createConnector(given, connect) });
  return proxy && forwardsRequests(proxy, protocol) ? agent.compose(forwardBy(proxy)) : agent;
}

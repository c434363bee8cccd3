/** The host name by which a client of E2B reaches the daemon, and the domain of its sandboxes. */
import { isIP } from "node:net";
import { hostName } from "../kit/shared-address.ts";
import { CLIENT_HOST_HEADER, listenerKind, type AppContext } from "../kit/ports.ts";

const API = "api.";

const LOCAL_DOMAIN = "sandbox.localhost";

/**
 * Returns domain and port for host names `PORT-SANDBOX.DOMAIN`: those that the client has used.
 * Browsers and curl resolve every name below `localhost` by themselves, so these serve clients that
 * have used an address.
 */
export function sandboxDomain(c: AppContext): string {
  const passed = listenerKind(c) === "member" ? c.req.header(CLIENT_HOST_HEADER) : undefined;
  const header = (passed ?? c.req.header("host") ?? "").toLowerCase();
  const name = hostName(header);
  const port = /:\d+$/.exec(header)?.[0] ?? "";
  if (name.startsWith(API)) return `${name.slice(API.length)}${port}`;
  const isLocal = name === "" || name === "localhost" || isIP(name) !== 0;
  return `${isLocal ? LOCAL_DOMAIN : name}${port}`;
}

/** Recognizes a connection to one of the proxies that the node or the sandbox itself uses. */
import { networkInterfaces } from "node:os";
import { classifyAddress, isAddressIn } from "../../domain/index.ts";
import type { Endpoint } from "../../system/outgoing/proxies.ts";

export const OWN_PROXY_USE =
  "with HTTP rules that deny, a sandbox cannot use its proxy itself: unset HTTP_PROXY and HTTPS_PROXY";

const isOfThisHost = (address: string): boolean =>
  classifyAddress(address) === "loopback" ||
  Object.values(networkInterfaces()).some((all) =>
    all?.some((networkInterface) => networkInterface.address === address),
  );

/** A proxy whose name has no address at the moment counts as any server with its port. */
export async function isProxy(
  server: Endpoint & { readonly addresses: readonly string[] },
  proxies: readonly Endpoint[],
  lookUp: (host: string) => Promise<readonly string[]>,
): Promise<boolean> {
  for (const { host, port } of proxies) {
    if (port !== server.port) continue;
    const addresses = await lookUp(host).catch(() => undefined);
    if (host === server.host || addresses === undefined) return true;
    // A proxy on this host may listen at all of its addresses.
    const isLocal = addresses.some(isOfThisHost);
    const isSame = (address: string) =>
      isAddressIn(address, addresses) || (isLocal && isOfThisHost(address));
    if (server.addresses.some(isSame)) return true;
  }
  return false;
}

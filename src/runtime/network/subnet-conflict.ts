/** Finds out whether the host's networks use the guests' range, which guests then cannot reach. */
import { networkInterfaces } from "node:os";
import { DEFAULT_GUEST_SUBNET, subnetsOverlap } from "../../domain/index.ts";
import { listV4Routes } from "../../system/routes.ts";

/** Wider routes are default routes, which VPNs split into halves. */
const MIN_ROUTE_BITS = 8;

const listRoutes = () =>
  listV4Routes()
    .filter(({ bits }) => bits >= MIN_ROUTE_BITS)
    .map(({ range, device }) => ({ range, text: `a route to ${range} on ${device}` }));

const listAddresses = () =>
  Object.entries(networkInterfaces()).flatMap(([device, all = []]) =>
    all
      .filter(({ family }) => family === "IPv4")
      .map(({ address }) => ({
        range: `${address}/32`,
        text: `the address ${address} on ${device}`,
      })),
  );

/** Undefined without a conflict, and if the host does not tell. */
export function findSubnetConflict(subnet = DEFAULT_GUEST_SUBNET): string | undefined {
  try {
    const all = [...listAddresses(), ...listRoutes()];
    const found = all.find(({ range }) => subnetsOverlap(range, subnet));
    return (
      found && `guests cannot reach ${subnet}, their own range, but this host has ${found.text}`
    );
  } catch {
    return undefined;
  }
}

/** Finds out whether the host's networks use the guests' range, which guests then cannot reach. */
import { readFileSync } from "node:fs";
import { endianness, networkInterfaces } from "node:os";
import { DEFAULT_GUEST_SUBNET, subnetsOverlap } from "../../../domain/index.ts";

/** Wider routes are default routes, which VPNs split into halves. */
const MIN_ROUTE_BITS = 8;

function toBytes(hex: string): number[] {
  const bytes = [...Buffer.from(hex, "hex")];
  return endianness() === "LE" ? bytes.reverse() : bytes;
}

function listRoutes() {
  const [, ...lines] = readFileSync("/proc/net/route", "utf8").trim().split("\n");
  return lines.flatMap((line) => {
    const [device = "", destination = "", , , , , , mask = ""] = line.split(/\s+/);
    const bits = Number.parseInt(mask, 16).toString(2).replaceAll("0", "").length;
    const range = `${toBytes(destination).join(".")}/${bits}`;
    return bits < MIN_ROUTE_BITS ? [] : { range, text: `a route to ${range} on ${device}` };
  });
}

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

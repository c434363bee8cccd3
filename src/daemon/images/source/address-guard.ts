/**
 * Keeps requests that the daemon sends for a project from loopback and local networks. A name is
 * checked in the lookup of its connection, so that it can't change between check and use.
 */
import { lookup } from "node:dns";
import type { LookupFunction } from "node:net";
import {
  AppError,
  isListedServer,
  whyRefusedAddress,
  type ProjectReach,
} from "../../../domain/index.ts";
import { listAttachedNetworks } from "../../host/attached-networks.ts";
import { lookUpBehindProxy } from "../../host/outgoing/proxied-lookup.ts";

function findRefusal(reach: ProjectReach, host: string, addresses: readonly string[]) {
  let attached: readonly string[];
  try {
    attached = listAttachedNetworks();
  } catch (cause) {
    return new AppError("internal", `${host} cannot be compared with the host's networks`, {
      cause,
    });
  }
  const why = addresses.map((address) => whyRefusedAddress(reach, address, attached)).find(Boolean);
  return why === undefined ? undefined : new AppError("address_not_allowed", `${host} ${why}`);
}

const createLookup =
  (reach: ProjectReach): LookupFunction =>
  (hostname, options, callback) =>
    lookup(hostname, { ...options, all: true }, (error, found) => {
      if (error !== null) return callback(error, []);
      const addresses = found.map(({ address }) => address);
      const failure = findRefusal(reach, hostname, addresses);
      const [first] = found;
      if (failure !== undefined || first === undefined) callback(failure ?? null, []);
      else if (options.all === true) callback(null, found);
      else callback(null, first.address, first.family);
    });

/**
 * Checks the URL's server, and returns the lookup that its connections must use. Undefined if any
 * address will do: without a project, and for a server that the operator has listed.
 * @param usesProxy a proxy resolves the name itself, so it is also resolved and checked here
 * @throws AppError address_not_allowed
 */
export async function guardServer(
  reach: ProjectReach | undefined,
  url: URL,
  usesProxy: boolean,
): Promise<LookupFunction | undefined> {
  if (reach === undefined || isListedServer(reach, url)) return undefined;
  const { hostname } = url;
  const found = usesProxy ? await lookUpBehindProxy(hostname) : [];
  const refusal = findRefusal(reach, hostname, [hostname, ...found]);
  if (refusal !== undefined) throw refusal;
  return createLookup(reach);
}

/** Describes a container's places in its networks, which docker calls endpoints. */
import { findGateway, isMainRunning, toSubnetAddress } from "../../../domain/index.ts";
import type { EndpointConfig } from "../options/container-config.ts";
import { BRIDGE_GATEWAY, isOnBridge, listUserNetworks } from "../options/default-bridge.ts";
import { toDockerId } from "../protocol/ids.ts";
import type { Container } from "./containers.ts";
import { getNetworkMode } from "./description-defaults.ts";

/** QEMU gives this address to a machine's first network card. */
const DEFAULT_MAC_ADDRESS = "52:54:00:12:34:56";
const WITHOUT_IPV6 = { GlobalIPv6Address: "", GlobalIPv6PrefixLen: 0, IPv6Gateway: "" };

const getCardAddress = ({ stored }: Container): string =>
  stored.guest?.mac_address ?? DEFAULT_MAC_ADDRESS;

/** Each guest has a bridge of its own, so all with one range have the same address there. */
export function toBridgeAddress(container: Container) {
  const { id, sandbox, config } = container;
  const isUp = isMainRunning(sandbox) && isOnBridge(config);
  return {
    EndpointID: isUp ? id : "",
    IPAddress: isUp ? toSubnetAddress("guest", sandbox.guest_subnet) : "",
    IPPrefixLen: isUp ? 24 : 0,
    Gateway: isUp ? BRIDGE_GATEWAY : "",
    MacAddress: isUp ? getCardAddress(container) : "",
    ...WITHOUT_IPV6,
  };
}

/** Returns what the client has asked for, under the network's name or id. */
export function findEndpointConfig(
  { config }: Container,
  name: string,
  networkId = name,
): EndpointConfig | undefined {
  const given = Object.entries(config.NetworkingConfig?.EndpointsConfig ?? {});
  const isId = (key: string) => key.length >= 12 && toDockerId(networkId).startsWith(key);
  return (given.find(([key]) => key === name) ?? given.find(([key]) => isId(key)))?.[1];
}

/** As in docker, a container that does not run shows the MAC address that it has asked for. */
const toRequestedFields = ({ sandbox }: Container, given: EndpointConfig = {}) => ({
  IPAMConfig: given.IPAMConfig ?? null,
  DriverOpts: given.DriverOpts ?? null,
  ...(!isMainRunning(sandbox) && { MacAddress: given.MacAddress ?? "" }),
});

export function toEndpoints(container: Container) {
  const { id, config, stored, sandbox } = container;
  const hasRun = isMainRunning(sandbox) || sandbox.main?.started_at !== undefined;
  const mode = getNetworkMode(config);
  const endpoints = new Map<string, object>();
  if (["bridge", "none"].includes(mode)) {
    const given = findEndpointConfig(container, mode) ?? findEndpointConfig(container, "default");
    endpoints.set(mode, {
      NetworkID: toDockerId(mode),
      Aliases: null,
      Links: null,
      DNSNames: null,
      ...toBridgeAddress(container),
      ...toRequestedFields(container, given),
    });
  }
  for (const network of listUserNetworks(stored)) {
    const { name, network_id, address, subnet, aliases, links } = network;
    const names = [container.name, ...aliases, id.slice(0, 12), config.Hostname || []].flat();
    endpoints.set(name, {
      NetworkID: toDockerId(network_id),
      EndpointID: id,
      IPAddress: address,
      IPPrefixLen: Number(subnet.split("/")[1]),
      Gateway: findGateway(network),
      // Further interfaces pass only IP packets, and have no MAC address.
      MacAddress: network.interface === 0 ? getCardAddress(container) : "",
      ...WITHOUT_IPV6,
      Aliases: aliases,
      Links: links?.map((link) => `${link.name}:${link.alias}`) ?? null,
      DNSNames: hasRun ? [...new Set(names)] : null,
      ...toRequestedFields(container, findEndpointConfig(container, name, network_id)),
    });
  }
  return Object.fromEntries(endpoints);
}

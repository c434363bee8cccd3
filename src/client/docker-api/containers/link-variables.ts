/** The variables that describe the target of a link on the default bridge, such as DB_PORT. */
import type { JoinNetworkRequest } from "../../../domain/index.ts";
import { LINKS_NETWORK } from "../options/default-bridge.ts";
import { listOwnVariables } from "./container-views.ts";
import type { Container, Containers } from "./containers.ts";

/** Each port has four variables, so an exposed range could exceed the limit of an environment. */
const MAX_PORTS = 16;

/** The lowest TCP port comes first, and is the link's default. */
const listPorts = ({ config }: Container) =>
  Object.keys(config.ExposedPorts ?? {})
    .map((key) => key.split("/"))
    .map(([port = "", protocol = "tcp"]) => ({ port, protocol }))
    .sort((a, b) => a.protocol.localeCompare(b.protocol) || Number(a.port) - Number(b.port))
    .slice(0, MAX_PORTS);

function* describeTarget(target: Container): Generator<[string, string]> {
  const address = target.stored.networks?.find(({ name }) => name === LINKS_NETWORK)?.address ?? "";
  for (const [at, { port, protocol }] of listPorts(target).entries()) {
    const [name, url] = [
      `PORT_${port}_${protocol.toUpperCase()}`,
      `${protocol}://${address}:${port}`,
    ];
    if (at === 0) yield ["PORT", url];
    yield [name, url];
    yield [`${name}_ADDR`, address];
    yield [`${name}_PORT`, port];
    yield [`${name}_PROTO`, protocol];
  }
  for (const [name, value] of listOwnVariables(target))
    if (name !== "HOME" && name !== "PATH") yield [`ENV_${name}`, value];
}

/** @param links their targets have joined the network of links, and keep their addresses there */
export async function listLinkVariables(
  containers: Containers,
  ownName: string,
  links: JoinNetworkRequest["links"] = [],
): Promise<Map<string, string>> {
  const variables = new Map<string, string>();
  for (const { name, alias } of links) {
    const prefix = alias.toUpperCase().replaceAll("-", "_");
    variables.set(`${prefix}_NAME`, `/${ownName}/${alias}`);
    for (const [suffix, value] of describeTarget(await containers.get(name)))
      variables.set(`${prefix}_${suffix}`, value);
  }
  return variables;
}

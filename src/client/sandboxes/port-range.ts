/** Reads `PORT` or `FIRST-LAST`. The list is empty for any other text. */
export function listPorts(text: string): number[] {
  const [, from = "0", to = from] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (first < 1 || first > last || last > 65_535) return [];
  return Array.from({ length: last - first + 1 }, (_, index) => first + index);
}

export interface PortMapping {
  /** Undefined for both loopback addresses. */
  readonly host: string | undefined;
  /** Ports of the host, of which the first free one is taken. 0 lets the system choose. */
  readonly candidates: readonly number[];
  readonly port: number;
  readonly protocol: "udp" | undefined;
}

/** Reads docker's `[[ADDRESS:][HOST_PORTS]:]PORTS[/PROTOCOL]`. The list is empty for other texts. */
export function parsePortMappings(text: string): PortMapping[] {
  const [, address, outer = "", inner = "", name] =
    /^(?:(?:([\d.]+|\[[\da-fA-F:.]+\]):)?([\d-]*):)?([\d-]+)(?:\/(tcp|udp))?$/.exec(text) ?? [];
  const ports = listPorts(inner);
  const locals = /^0?$/.test(outer) ? ports.map(() => 0) : listPorts(outer);
  if (locals.length === 0 || (ports.length > 1 && locals.length !== ports.length)) return [];
  return ports.map((port, index) => ({
    host: address?.replace(/[[\]]/g, ""),
    candidates: ports.length === 1 ? locals : locals.slice(index, index + 1),
    port,
    protocol: name === "udp" ? name : undefined,
  }));
}

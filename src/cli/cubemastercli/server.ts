/** Chooses the node that a command of `cubemastercli` talks to. */
import { AppError } from "../../domain/core.ts";
import { connectTcp } from "../../system/tcp.ts";
import type { Addressed } from "./arguments.ts";

const DEFAULT_PORT = "7330";
const CONNECT_MS = 3_000;

/** `0.0.0.0` was the default address, and meant the same host. */
const normalizeHost = (address: string): string => (address === "0.0.0.0" ? "127.0.0.1" : address);

/** @throws AppError config_invalid */
function parseServerUrl(address: string, port: string): URL {
  const isUrl = /^https?:\/\//.test(address);
  // The address may include a port; an IPv6 address only after its closing bracket.
  const [, name = address, own = port] = /^([^:]+|\[.*\]):(\d+)$/.exec(address) ?? [];
  const host = normalizeHost(name.replace(/^\[(.*)\]$/, "$1"));
  const text = isUrl ? address : `http://${host.includes(":") ? `[${host}]` : host}:${own}`;
  if (URL.canParse(text) && /^\d+$/.test(port)) return new URL(text);
  const example = "--address 10.0.0.5,10.0.0.6 --port 7330";
  throw new AppError("config_invalid", `${text} is not an address of a node, as in ${example}`);
}

/** Reports whether the address accepts TCP connections. */
async function listens({ hostname, port, protocol }: URL): Promise<boolean> {
  const socket = await connectTcp({
    host: hostname.replace(/^\[(.*)\]$/, "$1"),
    port: Number(port || (protocol === "https:" ? 443 : 80)),
    timeoutMs: CONNECT_MS,
  }).catch(() => undefined);
  socket?.destroy();
  return socket !== undefined;
}

function shuffled<T>(all: readonly T[]): T[] {
  const order = globalThis.crypto.getRandomValues(new Uint32Array(all.length));
  return all
    .map((node, at) => ({ one: node, rank: order[at] ?? 0 }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ one: item }) => item);
}

/**
 * Returns the address of a node of the list: any that can be reached. Undefined without a list.
 * @throws AppError config_invalid
 */
export async function chooseServer({ address, port }: Addressed): Promise<string | undefined> {
  if (address === undefined && port === undefined) return undefined;
  const names = (address ?? "127.0.0.1").split(",").map((address) => address.trim());
  const all = names
    .filter((name) => name !== "")
    .map((name) => parseServerUrl(name, port ?? DEFAULT_PORT));
  if (all.length === 0) throw new AppError("config_invalid", "--address names no node");
  const order = shuffled(all);
  if (order.length > 1) {
    for (const url of order) if (await listens(url)) return url.origin;
  }
  return order[0]?.origin;
}

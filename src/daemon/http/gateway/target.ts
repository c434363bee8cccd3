/**
 * Recognises requests for sandboxes: by a host name `PORT-SANDBOX.anything`, or by headers, our own
 * or those of E2B's clients.
 */
import type { IncomingMessage } from "node:http";
import { ENVD_PORT } from "../../../domain/index.ts";
import { hostName } from "../kit/shared-address.ts";

export interface Target {
  readonly sandboxId: string;
  readonly port: number;
}

export const SANDBOX_HEADER = "x-sandbox-id";
export const PORT_HEADER = "x-sandbox-port";
const E2B_SANDBOX_HEADER = "e2b-sandbox-id";
const E2B_PORT_HEADER = "e2b-sandbox-port";

const NAME = /^(\d{1,5})-([a-z0-9-]+)\../;
const MAX_PORT = 65_535;

const parsePort = (text: string): number | undefined => {
  const port = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  return port > 0 && port <= MAX_PORT ? port : undefined;
};

/** The value of a header that may stand there once. */
export const single = (value: string | string[] | undefined): string | undefined =>
  Array.isArray(value) ? value[0] : value;

const targetAt = (sandboxId: string | undefined, port: string): Target | undefined => {
  const number = parsePort(port);
  return sandboxId === undefined || number === undefined ? undefined : { sandboxId, port: number };
};

/** Reads a host name of the form `PORT-SANDBOX.DOMAIN`. */
export function parsePortName(name: string): Target | undefined {
  const [, digits = "", id] = NAME.exec(name) ?? [];
  return targetAt(id, digits);
}

/**
 * Incomplete headers do not count. Otherwise a sandbox's page could reach the API at its own origin.
 * @param ownNames names of the daemon, which may look like those of sandboxes
 */
export function parseTarget(
  { headers }: Pick<IncomingMessage, "headers">,
  ownNames: ReadonlySet<string>,
): Target | undefined {
  const given = targetAt(single(headers[SANDBOX_HEADER]), single(headers[PORT_HEADER]) ?? "");
  if (given !== undefined) return given;
  // HTTP/2 has `:authority` instead.
  const host = hostName(headers.host ?? single(headers[":authority"]) ?? "");
  const named = ownNames.has(host) ? undefined : parsePortName(host);
  if (named !== undefined) return named;
  const port = single(headers[E2B_PORT_HEADER]) ?? String(ENVD_PORT);
  return targetAt(single(headers[E2B_SANDBOX_HEADER]), port);
}

/**
 * Finds the server's name in the first bytes of a connection: a TLS ClientHello or an HTTP request.
 */
import { type HttpOrigin, isDomain, splitHostPort } from "../../domain/index.ts";

export interface Greeting {
  /** Absent for other protocols. */
  readonly scheme?: HttpOrigin["scheme"];
  readonly host?: string;
  readonly offersHttp2?: boolean;
  /** The `Host` of a plain request that a proxy can forward, which may be an address. */
  readonly authority?: string;
}

const HANDSHAKE_RECORD = 22;
const EXTENSION = { serverName: 0, protocols: 16 };
const MAX_GREETING_BYTES = 65_536;

const toName = (text: string): string | undefined => {
  const { host } = splitHostPort(text);
  return isDomain(host) && !host.startsWith("*") ? host : undefined;
};

/** @throws RangeError for a message that is cut short */
function readClientHello(message: Buffer): Greeting {
  // After the message's head, the version and the random bytes: session, ciphers and compressions.
  let at = 38;
  for (const width of [1, 2, 1]) at += width + message.readUIntBE(at, width);
  const extensions = new Map<number, Buffer>();
  for (at += 2; at < message.length; at += 4 + message.readUInt16BE(at + 2))
    extensions.set(
      message.readUInt16BE(at),
      message.subarray(at + 4, at + 4 + message.readUInt16BE(at + 2)),
    );
  return {
    scheme: "https",
    host: toName(extensions.get(EXTENSION.serverName)?.toString("latin1", 5) ?? ""),
    offersHttp2: extensions.get(EXTENSION.protocols)?.includes("\x02h2"),
  };
}

function readTls(bytes: Buffer): Greeting | undefined {
  const parts: Buffer[] = [];
  for (
    let at = 0;
    at + 5 <= bytes.length && bytes[at] === HANDSHAKE_RECORD;
    at += 5 + bytes.readUInt16BE(at + 3)
  )
    parts.push(bytes.subarray(at + 5, at + 5 + bytes.readUInt16BE(at + 3)));
  const message = Buffer.concat(parts);
  if (message.length < 4 || message.length < 4 + message.readUIntBE(1, 3)) return undefined;
  try {
    return readClientHello(message.subarray(0, 4 + message.readUIntBE(1, 3)));
  } catch {
    return {};
  }
}

/** Returns undefined while bytes are missing. */
export function readGreeting(bytes: Buffer): Greeting | undefined {
  const incomplete = bytes.length < MAX_GREETING_BYTES ? undefined : {};
  if (bytes[0] === HANDSHAKE_RECORD) return readTls(bytes) ?? incomplete;
  if (!/^[A-Z-]*( |$)/.test(bytes.toString("latin1", 0, 32))) return {};
  const end = bytes.indexOf("\r\n\r\n");
  if (end < 0) return incomplete;
  const head = bytes.toString("latin1", 0, end);
  const authority = /\r\nhost:[ \t]*(\S+)/i.exec(head)?.[1] ?? "";
  // A client that offers h2c goes on without it. Other protocols need a tunnel.
  const isOrdinary =
    /^\S+ \/\S* HTTP\/1\.[01]\r/.test(head) && !/\r\nupgrade:(?![ \t]*(h2c|TLS))/i.test(head);
  return { scheme: "http", host: toName(authority), ...(isOrdinary && { authority }) };
}

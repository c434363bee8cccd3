/**
 * Opens every TCP connection to another host. Node.js gives each address of a name 500 ms and then
 * abandons it, so it misses a distant server whose other addresses cannot be reached. Here attempts
 * overlap, and the first connection wins (RFC 8305). No default of the process is changed.
 */
import { ADDRCONFIG, lookup as lookupName } from "node:dns";
import { connect, isIP, type LookupFunction, type Socket } from "node:net";

/** Idle time before the first probe. NAT gateways of clouds drop idle flows after four minutes. */
export const KEEP_ALIVE_MS = 60_000;
/** Head start of each attempt before the next one. */
const ATTEMPT_DELAY_MS = 250;
/** This host has no route for the address, which says nothing about the server. */
const NO_ROUTE = /^(ENETUNREACH|EADDRNOTAVAIL|EAFNOSUPPORT)$/;

export interface TcpOptions {
  readonly host: string;
  readonly port: number;
  /** For the lookup and all attempts together. */
  readonly timeoutMs: number;
  /** The host's addresses, if they are known already. */
  readonly addresses?: readonly string[] | undefined;
  readonly lookup?: LookupFunction | undefined;
  readonly allowHalfOpen?: boolean | undefined;
  /** Ends the attempts. It has no effect on the connection. */
  readonly signal?: AbortSignal | undefined;
}

/** Opens a connection to that host, which need not be a direct one. */
export type Connect = (options: TcpOptions) => Promise<Socket>;

/** Returns the addresses of a name in the system's order of preference, or the given address. */
export function lookUpAddresses(
  host: string,
  lookup: LookupFunction = lookupName,
): Promise<readonly string[]> {
  if (isIP(host) !== 0) return Promise.resolve([host]);
  return new Promise((resolve, reject) =>
    lookup(host, { all: true, hints: ADDRCONFIG }, (error, found) => {
      if (error) reject(error);
      else resolve(typeof found === "string" ? [found] : found.map(({ address }) => address));
    }),
  );
}

/** Alternates the families, so that a broken one delays the other by one attempt only. */
function alternateFamilies(addresses: readonly string[]): string[] {
  const unique = [...new Set(addresses)];
  const isFirstFamily = (address: string) => address.includes(":") === unique[0]?.includes(":");
  const others = unique.filter((address) => !isFirstFamily(address));
  return [
    ...unique.filter(isFirstFamily).flatMap((address) => [address, ...others.splice(0, 1)]),
    ...others,
  ];
}

/** Names every failure, with the code of one that concerns the server. */
function combineErrors(errors: readonly NodeJS.ErrnoException[]): Error {
  const main = errors.find(({ code = "" }) => !NO_ROUTE.test(code)) ?? errors[0];
  if (main === undefined) return new Error("the host has no address");
  return Object.assign(main, { message: errors.map(({ message }) => message).join("; ") });
}

/**
 * Returns a connection with keepalive and without Nagle's delay.
 * @throws the lookup's or the system's error; an error with the code ETIMEDOUT; the signal's reason
 */
export function connectTcp(options: TcpOptions): Promise<Socket> {
  const { host, port, timeoutMs, addresses, lookup, allowHalfOpen = false, signal } = options;
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const attempts = new Set<Socket>();
    const errors: Error[] = [];
    let waiting: string[] = [];
    let delay: NodeJS.Timeout | undefined;
    let isOver = false;

    const finish = () => {
      isOver = true;
      clearTimeout(limit);
      clearTimeout(delay);
      signal?.removeEventListener("abort", onAbort);
      for (const socket of attempts) socket.destroy();
    };
    const fail = (error: Error) => {
      finish();
      reject(error);
    };
    const onAbort = () => fail(signal?.reason as Error);
    const attempt = (address: string) => {
      const socket = connect({ host: address, port, allowHalfOpen });
      attempts.add(socket);
      // The listener stays, so that an error before the caller has its own ends no process.
      socket.on("error", (error) => {
        if (!attempts.delete(socket)) return;
        errors.push(error);
        attemptNext();
      });
      socket.once("connect", () => {
        attempts.delete(socket);
        finish();
        resolve(socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS));
      });
    };
    const attemptNext = () => {
      if (isOver) return;
      clearTimeout(delay);
      const address = waiting.shift();
      if (address !== undefined) attempt(address);
      if (waiting.length > 0) delay = setTimeout(attemptNext, ATTEMPT_DELAY_MS);
      if (attempts.size === 0) fail(combineErrors(errors));
    };
    const limit = setTimeout(() => {
      const error = new Error(`no connection within ${timeoutMs / 1_000} s`);
      fail(Object.assign(error, { code: "ETIMEDOUT" }));
    }, timeoutMs);
    signal?.addEventListener("abort", onAbort);
    Promise.resolve(addresses ?? lookUpAddresses(host, lookup))
      .then((found) => {
        waiting = alternateFamilies(found);
        attemptNext();
      })
      .catch(fail);
  });
}

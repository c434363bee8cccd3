/**
 * Checks whether a guest is ready. With a path, like a kubelet: by HTTP GET requests that must
 * succeed. Without one, any response on the port is enough, or else that the port is open.
 */
import { request } from "node:http";
import { connect } from "node:net";
import {
  AppError,
  LIMITS,
  withTimeLimit,
  type Clock,
  type GuestProbe,
  type TimeLimit,
} from "../../domain/index.ts";

/** Longer than a usual period, because under emulation the first response may take seconds. */
const PROBE_TIMEOUT_MS = 5_000;
/** A server that has accepted a connection may still need this long for its first response. */
export const OPEN_PORT_MS = 2_000;

/** While no server responds, probes cost the guest little, and a long period only delays it. */
const SILENT_PERIOD_MS = 100;

export interface ProbeTarget {
  readonly host: string;
  readonly port: number;
}

export interface ProbeResult {
  readonly isReady: boolean;
  /** Describes the response for users: "status 404". */
  readonly said: string;
  /** No server has responded. */
  readonly isSilent?: true;
}

/** Probes once. @throws only the signal's reason */
export type Probe = (limit: TimeLimit) => Promise<ProbeResult>;

const NO_HTTP_RESPONSE: ProbeResult = { isReady: false, said: "no HTTP response", isSilent: true };
export const CLOSED_PORT: ProbeResult = {
  isReady: false,
  said: "nothing listens there",
  isSilent: true,
};

/** Requests the probe's path. A status from 200 to 399 is a success. */
export function probeHttp({ host, port }: ProbeTarget, path: string): Probe {
  const send = (signal: AbortSignal) =>
    new Promise<ProbeResult>((resolve) => {
      // A guest's server may end its lines with LF only, which other clients accept.
      const lenient = { agent: false, insecureHTTPParser: true, signal } as const;
      // The probe accepts every response that the gateway would pass on.
      const options = { host, port, path, maxHeaderSize: 2 * LIMITS.headerBytes, ...lenient };
      const requested = request(options, (response) => {
        const status = response.statusCode ?? 0;
        resolve({ isReady: status >= 200 && status < 400, said: `status ${status}` });
        response.destroy();
      });
      requested.on("error", () => resolve(NO_HTTP_RESPONSE));
      requested.end();
    });
  return async (limit) => (await withTimeLimit(send, limit)) ?? NO_HTTP_RESPONSE;
}

/** Finds out whether something listens. The address must lead straight to the guest's port. */
export const probePort =
  ({ host, port }: ProbeTarget): Probe =>
  async (limit) => {
    const socket = connect({ host, port });
    const connecting = new Promise<ProbeResult>((resolve) => {
      socket.once("connect", () => resolve({ isReady: true, said: "an open port" }));
      socket.once("error", () => resolve(CLOSED_PORT));
    });
    const result = await withTimeLimit(connecting, limit).finally(() => socket.destroy());
    return result ?? { isReady: false, said: "no connection" };
  };

/**
 * Probes every `periodMs` until `successThreshold` responses in a row are good. A silent guest is
 * also probed in between, which does not count towards `failureThreshold`.
 * @throws AppError guest_probe_failed after `timeoutMs`, or after `failureThreshold` failures in a
 *   row
 */
export async function awaitReady(
  probe: GuestProbe,
  check: Probe,
  options: { clock: Clock; signal: AbortSignal },
): Promise<void> {
  const { clock, signal } = options;
  const until = clock.monotonic() + probe.timeoutMs;
  let good = 0;
  let bad = 0;
  for (let dueAt = -Infinity; ;) {
    signal.throwIfAborted();
    const began = clock.monotonic();
    const ms = Math.ceil(Math.min(PROBE_TIMEOUT_MS, Math.max(1, until - began)));
    const { isReady, said, isSilent = false } = await check({ clock, ms, signal });
    signal.throwIfAborted();
    good = isReady ? good + 1 : 0;
    if (!isSilent || began >= dueAt) {
      bad = isReady ? 0 : bad + 1;
      dueAt = clock.monotonic() + probe.periodMs;
    }
    if (good >= probe.successThreshold) return;
    const pauseMs = Math.min(probe.periodMs, isSilent ? SILENT_PERIOD_MS : Infinity);
    const isLate = clock.monotonic() + pauseMs > until;
    if (bad >= probe.failureThreshold || isLate) throw probeFailed(probe, { bad, isLate, said });
    await clock.sleep(pauseMs, { signal });
  }
}

export const describeProbe = ({ port, path }: GuestProbe): string =>
  path === undefined ? `port ${port}` : `GET :${port}${path}`;

function probeFailed(
  probe: GuestProbe,
  { bad, isLate, said: output }: { bad: number; isLate: boolean; said: string },
): AppError {
  const { port, path, timeoutMs } = probe;
  const limit = isLate ? `within ${timeoutMs} ms` : `${bad} times in a row`;
  const advice =
    path === undefined
      ? "--probe sets the port"
      : "--probe-path sets the path; without it any response is enough";
  return new AppError(
    "guest_probe_failed",
    `the guest did not respond to ${describeProbe(probe)} successfully ${limit}; ` +
      `the last response was: ${output} (${advice})`,
    { meta: { port, ...(path === undefined ? {} : { path }), bad_answers: bad, said: output } },
  );
}

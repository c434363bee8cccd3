/**
 * Checks whether a guest is ready. With a path, like a kubelet: by HTTP GET requests that must
 * succeed. Without one, any response on the port is enough, or else that the port is open.
 */
import { request } from "node:http";
import { connect } from "node:net";
import { AppError, type Clock, type GuestProbe } from "../../../domain/index.ts";

/** Longer than a usual period, because under emulation the first response may take seconds. */
const ASK_TIMEOUT_MS = 5_000;
/** A server that has accepted a connection may still need this long for its first response. */
export const OPEN_PORT_MS = 2_000;

export interface ProbeTarget {
  readonly host: string;
  readonly port: number;
}

export interface Answer {
  readonly isReady: boolean;
  /** Describes the response for users: "status 404". */
  readonly said: string;
}

/** Probes once. Never throws. */
export type Ask = (options: { timeoutMs: number; signal: AbortSignal }) => Promise<Answer>;

/** Requests the probe's path. A status from 200 to 399 is a success. */
export const askHttp =
  ({ host, port }: ProbeTarget, path: string): Ask =>
  ({ timeoutMs, signal }) =>
    new Promise((resolve) => {
      const limit = AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]);
      // A guest's server may end its lines with LF only, which other clients accept.
      const lenient = { agent: false, insecureHTTPParser: true, signal: limit } as const;
      const options = { host, port, path, ...lenient };
      const asked = request(options, (answer) => {
        const status = answer.statusCode ?? 0;
        resolve({ isReady: status >= 200 && status < 400, said: `status ${status}` });
        answer.destroy();
      });
      asked.on("error", () => resolve({ isReady: false, said: "no HTTP answer" }));
      asked.end();
    });

/** Finds out whether something listens. The address must lead straight to the guest's port. */
export const askPort =
  ({ host, port }: ProbeTarget): Ask =>
  ({ timeoutMs, signal }) =>
    new Promise((resolve) => {
      const socket = connect({ host, port });
      const limit = AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]);
      const end = (answer: Answer) => {
        limit.removeEventListener("abort", onAbort);
        socket.destroy();
        resolve(answer);
      };
      const onAbort = () => end({ isReady: false, said: "no connection" });
      limit.addEventListener("abort", onAbort);
      socket.once("connect", () => end({ isReady: true, said: "an open port" }));
      socket.once("error", () => end({ isReady: false, said: "nothing listens there" }));
    });

/**
 * Probes every `periodMs` until `successThreshold` responses in a row are good.
 * @throws AppError guest_probe_failed after `timeoutMs`, or after `failureThreshold` failures in a
 *   row
 */
export async function awaitReady(
  probe: GuestProbe,
  ask: Ask,
  options: { clock: Clock; signal: AbortSignal },
): Promise<void> {
  const { clock, signal } = options;
  const until = clock.monotonic() + probe.timeoutMs;
  let good = 0;
  let bad = 0;
  for (;;) {
    signal.throwIfAborted();
    const left = Math.max(1, until - clock.monotonic());
    const timeoutMs = Math.ceil(Math.min(ASK_TIMEOUT_MS, left));
    const { isReady, said } = await ask({ timeoutMs, signal });
    good = isReady ? good + 1 : 0;
    bad = isReady ? 0 : bad + 1;
    signal.throwIfAborted();
    if (good >= probe.successThreshold) return;
    const isLate = clock.monotonic() + probe.periodMs > until;
    if (bad >= probe.failureThreshold || isLate) throw probeFailed(probe, { bad, isLate, said });
    await clock.sleep(probe.periodMs, { signal });
  }
}

export const questionOf = ({ port, path }: GuestProbe): string =>
  path === undefined ? `port ${port}` : `GET :${port}${path}`;

function probeFailed(
  probe: GuestProbe,
  { bad, isLate, said }: { bad: number; isLate: boolean; said: string },
): AppError {
  const { port, path, timeoutMs } = probe;
  const limit = isLate ? `within ${timeoutMs} ms` : `${bad} times in a row`;
  const advice =
    path === undefined
      ? "--probe sets the port"
      : "--probe-path sets the path; without it any answer is enough";
  return new AppError(
    "guest_probe_failed",
    `the guest did not answer ${questionOf(probe)} successfully ${limit}; ` +
      `the last answer was: ${said} (${advice})`,
    { meta: { port, ...(path === undefined ? {} : { path }), bad_answers: bad, said } },
  );
}

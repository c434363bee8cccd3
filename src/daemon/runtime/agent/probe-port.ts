/** Probes a guest's port from inside, where an open port differs from a closed one. */
import { OPEN_PORT_MS, type ProbeResult, type Probe } from "./readiness.ts";
import { REQUEST } from "./frames.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { LOCAL_ADDRESSES } from "./port-connection.ts";
import { withTimeLimit } from "./time-limit.ts";

const HTTP_REQUEST = "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

async function probeOnce(
  connection: AgentConnection,
  port: number,
  address: readonly number[],
  onOpen: () => void,
): Promise<ProbeResult | undefined> {
  const stream = connection.open(REQUEST.dial, port, ...address);
  try {
    await stream.started;
  } catch {
    return undefined;
  }
  onOpen();
  try {
    await stream.write(Buffer.from(HTTP_REQUEST));
    const first = await stream.output().next();
    const text = first.done === true ? "" : first.value.bytes.toString("latin1");
    const status = /^HTTP\/\S+ (\d+)/.exec(text)?.[1];
    return { isReady: true, said: status === undefined ? "an open port" : `status ${status}` };
  } finally {
    stream.drop();
  }
}

/** Ready as soon as there is any response, or a connection that stays open without one. */
export const probeGuestPort =
  (connection: AgentConnection, port: number): Probe =>
  async ({ timeoutMs, signal }) => {
    const limit = withTimeLimit(signal, Math.min(OPEN_PORT_MS, timeoutMs));
    // A busy guest may not even have tried to connect when the time is over.
    let whenLate: ProbeResult = { isReady: false, said: "no response from the guest" };
    const onOpen = () => (whenLate = { isReady: true, said: "an open port" });
    const late = new Promise<ProbeResult>((resolve) => {
      const onAbort = () => resolve({ ...whenLate, isReady: whenLate.isReady && !signal.aborted });
      limit.addEventListener("abort", onAbort, { once: true });
    });
    try {
      for (const address of LOCAL_ADDRESSES) {
        const found = await Promise.race([probeOnce(connection, port, address, onOpen), late]);
        if (found !== undefined) return found;
      }
      return { isReady: false, said: "nothing listens there" };
    } catch {
      return { isReady: false, said: "no connection to the guest" };
    }
  };

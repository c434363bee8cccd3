/** Probes a guest's port from inside, where an open port differs from a closed one. */
import { withTimeLimit } from "../../domain/index.ts";
import { CLOSED_PORT, OPEN_PORT_MS, type ProbeResult, type Probe } from "./readiness.ts";
import { REQUEST } from "./frames.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { LOCAL_ADDRESSES } from "./port-connection.ts";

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
  async (limit) => {
    // A busy guest may not even have tried to connect when the time is over.
    let whenLate: ProbeResult = { isReady: false, said: "no response from the guest" };
    const onOpen = () => (whenLate = { isReady: true, said: "an open port" });
    const probeAll = async (late: AbortSignal): Promise<ProbeResult> => {
      try {
        for (const address of LOCAL_ADDRESSES) {
          late.throwIfAborted();
          const found = await probeOnce(connection, port, address, onOpen);
          if (found !== undefined) return found;
        }
        return CLOSED_PORT;
      } catch {
        return { isReady: false, said: "no connection to the guest" };
      }
    };
    const ms = Math.min(OPEN_PORT_MS, limit.ms);
    return (await withTimeLimit(probeAll, { ...limit, ms })) ?? whenLate;
  };

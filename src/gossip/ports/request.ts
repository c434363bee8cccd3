/** Requests to peers whose responses are validated like unsolicited messages. */
import type { PeerId, PeerRequestOptions, Protocol, Transport } from "./ports.ts";

export interface PeerRequest<T> {
  readonly to: PeerId;
  readonly protocol: Protocol;
  readonly body: Uint8Array;
  /** @throws AppError wire_invalid */
  readonly read: (response: Uint8Array) => T;
}

/**
 * Sends a request and reads its response. An invalid response is counted and kept for the operator.
 * @throws what `request` and `read` throw
 */
export async function requestPeer<T>(
  transport: Pick<Transport, "request" | "refuse">,
  { to, protocol, body, read }: PeerRequest<T>,
  options: PeerRequestOptions,
): Promise<T> {
  const response = await transport.request(to, protocol, body, options);
  try {
    return read(response);
  } catch (error) {
    transport.refuse(to, protocol, response, error);
    throw error;
  }
}

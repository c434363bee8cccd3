/**
 * Wraps libp2p's pre-shared key to detect peers with another key. Their data decrypts to noise,
 * which libp2p reports as an invalid length, or it waits for more. Both sides always begin with the
 * same protocol header, so a peer that sends anything else belongs to another cluster, or to none.
 */
import type { ConnectionProtector, MessageStream, MultiaddrConnection } from "@libp2p/interface";
import { preSharedKey } from "@libp2p/pnet";
import { AppError } from "../../domain/index.ts";

const HELLO_TIMEOUT_MS = 10_000;
const CLOSE_TIMEOUT_MS = 1_000;
/** Header of multistream-select: a length, a name and a line feed. */
const PROTOCOL_HEADER = new TextEncoder().encode("\x13/multistream/1.0.0\n");

const keyFile = (hex: string): Uint8Array =>
  new TextEncoder().encode(`/key/swarm/psk/1.0.0/\n/base16/\n${hex}`);

/**
 * @param hex 64 digits
 * @param onForeign called with the address and direction of a connection whose other side has
 * another key; the connection is aborted with cluster_mismatch
 */
export function networkKey(
  hex: string,
  onForeign: (address: string, direction: "inbound" | "outbound") => void,
): () => ConnectionProtector {
  const create = preSharedKey({ psk: keyFile(hex), timeout: HELLO_TIMEOUT_MS });
  return () => {
    const inner = create();
    return {
      [Symbol.toStringTag]: "templatecenter/network-key",
      async protect(connection, options) {
        const opened = await inner.protect(connection, options);
        checkProtocolHeader(opened, () => {
          // libp2p only passes connections here, although the interface allows more.
          const { remoteAddr, direction } = connection as MultiaddrConnection;
          onForeign(remoteAddr.toString(), direction);
        });
        return opened;
      },
    };
  };
}

/** Checks the first bytes before any other reader sees them. */
function checkProtocolHeader(connection: MessageStream, onForeign: () => void): void {
  const dispatch = connection.dispatchEvent.bind(connection);
  let seen = 0;
  connection.dispatchEvent = (event) => {
    if (seen >= PROTOCOL_HEADER.length || event.type !== "message" || !("data" in event)) {
      return dispatch(event);
    }
    const { data } = event as { data: Uint8Array | { subarray(): Uint8Array } };
    const expected = PROTOCOL_HEADER.subarray(seen);
    const got = data.subarray().subarray(0, expected.length);
    seen += got.length;
    if (got.every((byte, at) => byte === expected[at])) return dispatch(event);
    // Ignores all further data.
    seen = PROTOCOL_HEADER.length;
    onForeign();
    // Sends the header to the caller, so that it can detect the other key as well.
    if (connection.direction === "inbound") connection.send(PROTOCOL_HEADER);
    void refuse(connection);
    return true;
  };
}

/** Closes the connection after sending what is waiting. */
async function refuse(connection: MessageStream): Promise<void> {
  const reason = new AppError("cluster_mismatch", "the other side has another network key");
  await connection.close({ signal: AbortSignal.timeout(CLOSE_TIMEOUT_MS) }).catch(() => undefined);
  connection.abort(reason);
}

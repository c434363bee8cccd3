/** Sends a request to a node with the same secret. The errors' texts leave out the address. */
import { once } from "node:events";
import type { Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { AppError, errorText, isAppError, type Clock, withTimeLimit } from "../../domain/index.ts";
import { parseMemberAddress } from "../../system/member-address.ts";
import { connectTcp } from "../../system/tcp.ts";
import { FAILURE, REQUEST, type Frame } from "../channels/frames.ts";
import { decodeFailure } from "../ports/failure.ts";
import type { RequestOptions } from "../ports/ports.ts";
import { GREETING, TLS, encodeFrame, readFrame, readOpening } from "./wire.ts";

const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: "nothing listens there",
  ECONNRESET: "the connection was closed",
  EPIPE: "the connection was closed",
  EHOSTUNREACH: "no route to the host",
  ENETUNREACH: "no route to the host",
  ETIMEDOUT: "no response in time",
  ENOTFOUND: "the name has no address",
  EAI_AGAIN: "the name server does not respond",
};

const codeOf = (error: unknown): string => String((error as NodeJS.ErrnoException).code);

/** Equal faults get equal texts, so that a waiting node logs each fault once. */
export const describeFault = (error: unknown): string => REASONS[codeOf(error)] ?? errorText(error);

async function exchange(socket: Socket, psk: Buffer, body: Uint8Array): Promise<Frame> {
  socket.write(GREETING);
  if (!(await readOpening(socket)).equals(GREETING)) {
    throw new AppError(
      "cluster_mismatch",
      "it has no usable cluster_secret_file, is too old, or is not a node",
    );
  }
  const secured = connectTls({
    ...TLS,
    socket,
    pskCallback: () => ({ psk, identity: "node" }),
    // The only cipher has no certificate.
    checkServerIdentity: () => undefined,
  });
  secured.on("error", () => undefined);
  try {
    await once(secured, "secureConnect");
    secured.write(encodeFrame(REQUEST, body));
    return await readFrame(secured);
  } catch (cause) {
    if (!/BAD_RECORD_MAC|DECRYPT_ERROR/.test(codeOf(cause))) throw cause;
    throw new AppError("cluster_mismatch", "it has another cluster secret");
  } finally {
    secured.destroy();
  }
}

/** @throws AppError peer_unreachable, cluster_mismatch, the handler's error; the signal's reason */
export async function sendRequest(
  { address, key, body }: { address: string; key: Buffer; body: Uint8Array },
  { timeoutMs, signal }: RequestOptions,
  clock: Clock,
): Promise<Uint8Array> {
  signal?.throwIfAborted();
  const { host, port } = parseMemberAddress(address);
  const ending = new AbortController();
  const request = async () => {
    const socket = await connectTcp({ host, port, timeoutMs, signal: ending.signal });
    ending.signal.addEventListener("abort", () => socket.destroy());
    return exchange(socket, key, body);
  };
  const toError = () => Object.assign(new Error("timed out"), { code: "ETIMEDOUT" });
  let response: Frame;
  try {
    response = await withTimeLimit(request(), { clock, ms: timeoutMs, signal, toError });
  } catch (error) {
    signal?.throwIfAborted();
    if (isAppError(error)) throw error;
    throw new AppError("peer_unreachable", describeFault(error));
  } finally {
    ending.abort();
  }
  if (response.kind === FAILURE) throw decodeFailure(address, response.body);
  return response.body;
}

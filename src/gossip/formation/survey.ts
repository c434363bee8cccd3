/** Asks addresses for the status of their nodes. */
import { errorText, isAppError } from "../../domain/index.ts";
import { send, type Status } from "./messages.ts";
import type { Discovery } from "./ports.ts";

export interface Responder {
  readonly address: string;
  readonly status: Status;
}

export interface Survey {
  readonly responders: readonly Responder[];
  readonly failures: readonly {
    readonly address: string;
    readonly reason: string;
    readonly hasOtherSecret: boolean;
  }[];
}

export async function survey(
  discovery: Pick<Discovery, "request">,
  addresses: readonly string[],
  own: Status,
  signal: AbortSignal,
): Promise<Survey> {
  const results = await Promise.all(
    addresses.map(async (address) => {
      try {
        const status = await send(discovery, address, { type: "status", from: own }, signal);
        return { address, status };
      } catch (error) {
        const hasOtherSecret = isAppError(error, "cluster_mismatch");
        return { address, reason: errorText(error), hasOtherSecret };
      }
    }),
  );
  signal.throwIfAborted();
  return {
    responders: results.filter((result) => result.status !== undefined),
    failures: results.filter((result) => result.status === undefined),
  };
}

/** Writes a multiaddr as it stands in `peers`. */
export function hostAndPort(address: string): string {
  const [, kind, host = address, , port = ""] = address.split("/");
  return `${kind === "ip6" ? `[${host}]` : host}:${port}`;
}

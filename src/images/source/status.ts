import { AppError } from "../../domain/index.ts";
import type { Clock } from "../../domain/index.ts";
import { unavailable } from "./http.ts";
import type { HttpResponse } from "./http.ts";
import { documentTooLarge } from "../../formats/oci/refusals.ts";
import { parseRetryAfter, TooManyRequests, TransientFailure } from "./retry.ts";

/**
 * Converts an unsuccessful response to an error. Quotes nothing of the body, because a server may
 * repeat what was sent to it.
 */
export function statusFailure(response: HttpResponse, clock: Clock): AppError | TransientFailure {
  const { status, url } = response;
  const meta = { host: url.host, status };
  // From the storage behind a registry, which gets no login.
  if (status === 401 || status === 403) {
    const message = `${url.host} refused access (${status}), and a login does not apply to it`;
    return new AppError("registry_unauthorized", message, { meta });
  }
  if (status === 404) {
    const message = `registry ${url.host} has no such image`;
    return new AppError("image_not_found", message, { meta });
  }
  const failure = unavailable(url.host, `responded with ${status}`, { status });
  const retryAfterMs = parseRetryAfter(response.header("retry-after"), clock.now());
  if (status === 429) return new TooManyRequests(failure, retryAfterMs);
  return status === 408 || status >= 500 ? new TransientFailure(failure, retryAfterMs) : failure;
}

/** @throws AppError image_refused reason `document_too_large` as soon as the limit is exceeded */
export async function readLimited(response: HttpResponse, limitBytes: number): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let size = 0;
  for await (const bytes of response.body) {
    size += bytes.length;
    if (size > limitBytes) throw documentTooLarge(`a response of ${response.url.host}`);
    parts.push(bytes);
  }
  return Buffer.concat(parts);
}

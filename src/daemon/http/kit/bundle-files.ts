/** Streams bundles over HTTP. */
import type { ServerResponse } from "node:http";
import type { CallContext, Services, Log } from "../../../domain/index.ts";

export const BUNDLE_TYPE = "application/x-tar";

/**
 * An error in the middle of a stream can no longer get an error response, so the connection is
 * closed instead.
 */
export function bodyStream(
  body: AsyncIterableIterator<Uint8Array>,
  onError: (error: unknown) => void,
): ReadableStream<Uint8Array> {
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      try {
        const next = await body.next();
        if (next.done === true) controller.close();
        else controller.enqueue(next.value);
      } catch (error) {
        onError(error);
        controller.error(error);
      }
    },
    async cancel() {
      await body.return?.();
    },
  });
}

/** @param outgoing closed when the bundle can't be completed; undefined without a socket */
export async function sendBundle(
  { services, log }: { readonly services: Pick<Services, "bundles">; readonly log: Log },
  id: string,
  context: CallContext,
  headers: Readonly<Record<string, string>>,
  outgoing: ServerResponse | undefined,
): Promise<Response> {
  const { manifest, body } = await services.bundles.export(id, context);
  const name = manifest.template.template_id;
  const stream = bodyStream(body, (error) => {
    log.error("a bundle download was aborted", {
      request_id: context.requestId,
      template_id: name,
      err: error,
    });
    outgoing?.destroy();
  });
  return new Response(stream, { headers: { ...headers, ...archiveHeaders(`${name}.bundle`) } });
}

export const archiveHeaders = (fileName: string) => ({
  "content-type": BUNDLE_TYPE,
  "cache-control": "private, no-store",
  "content-disposition": `attachment; filename="${fileName}"`,
});

/** Reads up to this much of a rejected upload, so that the sender finishes and reads the error. */
const DRAIN_BYTES = 64 * 1024 * 1024;

/** Cancelling the stream instead would close the connection before the response was read. */
export async function* readOut(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const reader = body[Symbol.asyncIterator]();
  let isEnded = false;
  const next = async (): Promise<Uint8Array | undefined> => {
    const result = await reader.next();
    isEnded = result.done === true;
    return result.done === true ? undefined : result.value;
  };
  try {
    for (let bytes = await next(); bytes !== undefined; bytes = await next()) yield bytes;
  } finally {
    for (let drained = 0; !isEnded && drained < DRAIN_BYTES;) {
      drained += (await next().catch(() => void (isEnded = true)))?.length ?? 0;
    }
  }
}

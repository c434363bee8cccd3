/**
 * Handles streamed request bodies of any size. They are limited by the free disk space and by an
 * idle timeout, not by length or total time.
 */
import { AppError } from "../../../domain/index.ts";
import { BUNDLE_TYPE, readOut } from "./bundle-files.ts";
import type { AppContext } from "./ports.ts";

export const IMPORT_PATH = "/v1/import";
export const RESTORE_PATH = "/v1/restore";
/** The status page's forms, whose last field is a file. */
const FORM_PATH = /^\/ui\/(?:import|sandboxes\/[^/]+\/files)$/;

/** Bodies for sandboxes: files, archives, and input that a person may be typing. */
const SANDBOX_PATH = /^\/v1\/sandboxes\/[^/]+\/(?:files|processes\/\d+\/input)$/;

/** Archives for builds. */
const ARCHIVE_PATH = /^\/(?:v1|e2b)\/uploads\/[^/]+$/;

/** Reports whether the body may pause for any time, because a person is typing it. */
export const isTyped = (path: string): boolean => /\/processes\/\d+\/input$/.test(path);

/** Reports whether the handler reads the body as a stream. Middleware must not read such a body. */
export const isUpload = (method: string | undefined, path: string): boolean =>
  (method === "POST" && (path === IMPORT_PATH || path === RESTORE_PATH || FORM_PATH.test(path))) ||
  (method === "PUT" && ARCHIVE_PATH.test(path)) ||
  ((method === "POST" || method === "PUT") && SANDBOX_PATH.test(path));

/** The body as it arrives, whatever its type. */
export const bytesOf = (c: AppContext): AsyncIterable<Uint8Array> =>
  readOut(c.req.raw.body ?? new Blob([]).stream());

/** @throws AppError unsupported_media_type */
export function uploadOf(c: AppContext): AsyncIterable<Uint8Array> {
  const type = (c.req.header("content-type") ?? "").split(";")[0]?.trim().toLowerCase();
  if (type !== BUNDLE_TYPE) {
    throw new AppError("unsupported_media_type", `a bundle must be sent as ${BUNDLE_TYPE}`, {
      meta: { expected: BUNDLE_TYPE },
    });
  }
  return readOut(c.req.raw.body ?? new Blob([]).stream());
}

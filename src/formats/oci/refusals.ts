/** Errors about the content of an image. */
import { AppError } from "../../domain/index.ts";
import { SOURCE_LIMITS } from "./limits.ts";

export const refused = (reason: string, message: string, cause?: unknown): AppError =>
  new AppError("image_refused", message, { meta: { reason }, cause });

export const documentTooLarge = (what: string): Error =>
  refused("document_too_large", `${what} is larger than ${SOURCE_LIMITS.documentBytes} bytes`);

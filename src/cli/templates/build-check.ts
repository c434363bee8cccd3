/** Checks the request of a build as the daemon will, before any file is sent. */
import {
  assertBuild,
  buildTemplateSchema,
  toImageRequest,
  normalizeFromImage,
  type BuildTemplateRequest,
} from "../../domain/index.ts";
import { invalidFields } from "../../daemon/http/kit/response.ts";

/** @throws AppError invalid_request with every problem */
export function checkRequest(request: BuildTemplateRequest): void {
  // Validate the request as it is sent: without undefined fields.
  const body = JSON.parse(JSON.stringify(request)) as unknown;
  const { data, error } = buildTemplateSchema.safeParse(body);
  if (error !== undefined) throw invalidFields(error, buildTemplateSchema);
  // Only the daemon knows whether its builds are on demand by default.
  const assumed = data.copies === undefined ? data : { on_demand: true, ...data };
  assertBuild(assumed);
  normalizeFromImage(toImageRequest(assumed, ""));
}

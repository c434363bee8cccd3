/** Checks the request of a build as the daemon will, before any file is sent. */
import {
  assertBuild,
  buildTemplateSchema,
  toImageRequest,
  normalizeFromImage,
  type BuildTemplateRequest,
} from "../../domain/index.ts";
import { invalidFields } from "../../daemon/http/kit/response.ts";

/** Names the Dockerfile's line for a field that comes from there. */
export function findLine(
  path: readonly string[],
  request: BuildTemplateRequest,
): string | undefined {
  if (path[0] === "image_changes" || path[0] === "variants") return "the Dockerfile:";
  if (path[0] !== "stages") return undefined;
  const { at, steps = [] } = request.stages[Number(path[1])] ?? {};
  const [line, field] = path[2] === "steps" ? [steps[Number(path[3])]?.at, path[4]] : [at, path[2]];
  return `${line ?? "the Dockerfile"}:${field === undefined ? "" : ` the ${field.replaceAll("_", " ")}`}`;
}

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

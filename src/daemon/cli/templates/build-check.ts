/** Checks the request of a build as the daemon will, before any file is sent. */
import {
  AppError,
  assertBuild,
  buildTemplateSchema,
  toImageRequest,
  isAppError,
  normalizeFromImage,
  type BuildTemplateRequest,
  type FieldProblem,
} from "../../../domain/index.ts";
import { invalidFields } from "../../http/kit/response.ts";

/** Options that fields of the request come from. */
const OPTIONS: Readonly<Record<string, string>> = {
  display_name: "--name",
  tags: "--tag",
  labels: "--label",
  cpu: "--cpu",
  memory: "--memory",
  writable_layer_size: "--writable-layer-size",
  exposed_ports: "--expose",
  distribution_scope: "--node",
  copies: "--copies",
  expire_after_s: "--expire-after",
  registry_username: "--registry-username",
  "start/command": "--start",
  "start/ready": "--ready",
};

/** Names the option or the line to correct. */
function describeLocation(pointer: string, { stages }: BuildTemplateRequest): string {
  const [, stage, step] = /^\/stages\/(\d+)(?:\/steps\/(\d+))?/.exec(pointer) ?? [];
  if (stage !== undefined) {
    const { at, steps = [] } = stages[Number(stage)] ?? {};
    return `${(step === undefined ? at : steps[Number(step)]?.at) ?? pointer}:`;
  }
  const [field = "", part = ""] = pointer.slice(1).split("/");
  return OPTIONS[`${field}/${part}`] ?? OPTIONS[field] ?? pointer;
}

function check(request: BuildTemplateRequest): void {
  // Validate the request as it is sent: without undefined fields.
  const body = JSON.parse(JSON.stringify(request)) as unknown;
  const { data, error } = buildTemplateSchema.safeParse(body);
  if (error !== undefined) throw invalidFields(error, "the request", buildTemplateSchema);
  // Only the daemon knows whether its builds are on demand by default.
  const assumed = data.copies === undefined ? data : { on_demand: true, ...data };
  assertBuild(assumed);
  normalizeFromImage(toImageRequest(assumed, ""));
}

/** @throws AppError invalid_request with every problem, by option or line */
export function checkRequest(request: BuildTemplateRequest): void {
  try {
    check(request);
  } catch (cause) {
    const errors = isAppError(cause) ? (cause.meta["errors"] as FieldProblem[] | undefined) : [];
    if (errors === undefined || errors.length === 0) throw cause;
    const texts = errors.map(
      ({ pointer, detail }) => `${describeLocation(pointer, request)} ${detail}`,
    );
    throw new AppError("invalid_request", [...new Set(texts)].join("; "));
  }
}

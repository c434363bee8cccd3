/** Creates JSON and problem+json responses with the API's common headers. */
import { HTTPException } from "hono/http-exception";
import { z, type ZodError, type ZodType } from "zod";
import {
  AppError,
  toErrorCode,
  isAppError,
  nearest,
  type FieldProblem,
  formatProblems,
  toFieldProblem,
  toPointer,
} from "../../../domain/index.ts";
import { isLong, jsonInChunks } from "./long-json.ts";

/** A plain object, because @hono/node-server can write it without creating a Headers object. */
export const API_HEADERS: Readonly<Record<string, string>> = {
  "content-type": "application/json",
  "cache-control": "no-store",
  "content-security-policy": "default-src 'none'; frame-ancestors 'none'",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
};

const WITH_API_HEADERS = new WeakSet<Response>();

/** Reports whether `json` has made the response. */
export const hasApiHeaders = (response: Response): boolean => WITH_API_HEADERS.has(response);

/** Creates a JSON response. One with a long list is sent in chunks, unless it is an error. */
export function json(
  value: unknown,
  status = 200,
  headers?: Readonly<Record<string, string>>,
): Response {
  const response = new Response(
    status === 200 && isLong(value)
      ? ReadableStream.from(jsonInChunks(value))
      : JSON.stringify(value),
    { status, headers: headers === undefined ? API_HEADERS : { ...API_HEADERS, ...headers } },
  );
  WITH_API_HEADERS.add(response);
  return response;
}

/** Creates an RFC 9457 response. Errors other than AppError become `internal`, without details. */
export function problem(
  error: unknown,
  requestId: string,
  more: Readonly<Record<string, string>> = {},
): Response {
  const known = toAppError(error);
  const headers: Record<string, string> = { "content-type": "application/problem+json", ...more };
  if (known.code === "unauthorized") headers["www-authenticate"] = 'Bearer realm="templatecenter"';
  const seconds = known.meta["retry_after_s"];
  if (typeof seconds === "number") headers["retry-after"] = String(seconds);
  else if (known.row.retryable) headers["retry-after"] = "1";
  if (known.row.status === 405 && Array.isArray(known.meta["allow"])) {
    headers["allow"] = known.meta["allow"].join(", ");
  }
  if (known.row.status === 416)
    headers["content-range"] = `bytes */${String(known.meta["size_bytes"])}`;
  return json(known.toProblem(requestId), known.row.status, headers);
}

/** Converts errors of Hono and Node.js to AppErrors. Unknown errors become `internal`. */
export function toAppError(error: unknown): AppError {
  if (isAppError(error) && error.code !== "internal") return error;
  if (error instanceof HTTPException && error.status < 500) {
    return new AppError("invalid_request", "the request is not valid", { cause: error });
  }
  return new AppError(toErrorCode(error), undefined, { cause: error });
}

type Issue = ZodError["issues"][number];

/** Lists the fields that an object may have at that path in a request. */
function fieldsAt(schema: ZodType | undefined, [next, ...rest]: readonly PropertyKey[]): string[] {
  if (schema instanceof z.ZodObject) {
    const shape = schema.shape as Record<string, ZodType>;
    return next === undefined ? Object.keys(shape) : fieldsAt(shape[String(next)], rest);
  }
  if (schema instanceof z.ZodArray) return fieldsAt(schema.element as ZodType, rest);
  const isWrapped =
    schema instanceof z.ZodOptional ||
    schema instanceof z.ZodNullable ||
    schema instanceof z.ZodDefault;
  if (!isWrapped) return [];
  return fieldsAt(schema.unwrap() as ZodType, next === undefined ? [] : [next, ...rest]);
}

function* listProblems(
  issue: Issue,
  schema: ZodType | undefined,
  showsKnown: boolean,
): Generator<FieldProblem> {
  const { path } = issue;
  if (issue.code === "unrecognized_keys") {
    const known = fieldsAt(schema, path);
    for (const key of issue.keys) {
      const near = nearest(key, known);
      const names = showsKnown ? `; known: ${known.join(", ") || "none"}` : "";
      const help = near === undefined ? names : `; did you mean ${near}?`;
      yield { pointer: toPointer([...path, key]), detail: `is not a known field${help}` };
    }
    return;
  }
  if (issue.code === "invalid_type" && issue.message.endsWith("received undefined")) {
    yield { pointer: toPointer(path), detail: `is required (${issue.expected})` };
    return;
  }
  yield toFieldProblem(issue);
}

/**
 * Creates an `invalid_request` error that lists every invalid field. The message contains the first
 * one, because many clients show nothing else.
 * @param schema is searched for the field that an unknown one was meant to be
 * @param showsKnown lists all fields if none is similar
 */
export function invalidFields(
  error: ZodError,
  schema?: ZodType,
  showsKnown = false,
): AppError<"invalid_request"> {
  const errors = error.issues
    .flatMap((issue) => [...listProblems(issue, schema, showsKnown)])
    .slice(0, 50);
  return new AppError("invalid_request", formatProblems(errors.slice(0, 1)), { meta: { errors } });
}

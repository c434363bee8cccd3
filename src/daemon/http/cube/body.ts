/** Reads requests below `/cube/`. Their clients send JSON under any media type, or none. */
import { z, type ZodType, type output } from "zod";
import { AppError, invalidField } from "../../../domain/index.ts";
import { invalidFields } from "../kit/response.ts";
import { parseBody, readBodyText } from "../kit/body.ts";
import { chooseRequestId } from "../middleware/common-headers.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { isFields, type Convert } from "./fields.ts";

const FORM = "multipart/form-data";

/** Reports whether the request has a form, which some clients send with an agent for the image. */
export const isForm = (c: AppContext): boolean =>
  c.req.header("content-type")?.toLowerCase().startsWith(FORM) === true;

export const noAgent = (): AppError =>
  invalidField(
    "/envd",
    "can't be sent with the request: every sandbox speaks envd's protocol without it",
  );

/** @throws AppError invalid_request for a form with more than the request */
async function givenIn(c: AppContext): Promise<string> {
  if (!isForm(c)) return readBodyText(c);
  const form = await c.req.parseBody().catch(() => {
    throw new AppError("invalid_request", "the form is malformed or cut off");
  });
  if ("envd" in form) throw noAgent();
  const { request } = form;
  return typeof request === "string" ? request.replace(/^\uFEFF/, "") : "";
}

/** @throws AppError invalid_request naming the field */
export function required(value: string | undefined, name: string): string {
  const text = value?.trim() ?? "";
  if (text !== "") return text;
  throw new AppError("invalid_request", `${name} is required`, {
    meta: { errors: [{ pointer: `/${name}`, detail: "is required" }] },
  });
}

/** Takes over the client's id of the request, for the response, the log and the audit trail. */
export function keepRequestId({ random }: RouteDeps, c: AppContext, id: unknown): void {
  if (typeof id !== "string" || id === "") return;
  c.set("givenId", id);
  c.set("requestId", chooseRequestId(id, random));
}

/** @throws AppError invalid_request with the first invalid field */
export async function readCubeBody<S extends ZodType>(
  deps: RouteDeps,
  c: AppContext,
  convert: Convert,
  schema: S,
): Promise<output<S>> {
  const text = await givenIn(c);
  const given = parseBody(text.trim() === "" ? "{}" : text, z.unknown());
  const ignored: string[] = [];
  const read = convert(given, "", ignored);
  if (isFields(read)) keepRequestId(deps, c, read["request_id"]);
  if (ignored.length > 0) {
    const about = { request_id: c.get("requestId"), path: c.req.path, fields: ignored };
    deps.log.info("a request has fields that have no effect here", about);
  }
  const parsed = schema.safeParse(read);
  if (!parsed.success) throw invalidFields(parsed.error, schema);
  return parsed.data;
}

/**
 * The value of a query parameter; undefined for a blank one, which clients send for an unset value.
 */
export const queryParam = (c: AppContext, name: string): string | undefined =>
  c.req.query(name)?.trim() || undefined;

export const isOn = (c: AppContext, name: string): boolean =>
  ["true", "1"].includes(c.req.query(name)?.toLowerCase() ?? "");

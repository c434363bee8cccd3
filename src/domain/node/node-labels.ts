/** Labels of nodes, by which a request limits where its sandbox may start. */
import { z } from "zod";
import { AppError } from "../base/errors.ts";

const KEY = /^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$/;
const VALUE = /^[A-Za-z0-9._/-]{0,63}$/;
const FORM = "at most 63 letters, digits and characters of ._/-";
export const MAX_NODE_LABELS = 64;

export const nodeLabelsSchema = z
  .record(z.string().regex(KEY, `must be ${FORM}`), z.string().regex(VALUE, `must be ${FORM}`))
  .refine(
    (labels) => Object.keys(labels).length <= MAX_NODE_LABELS,
    `must be at most ${MAX_NODE_LABELS} labels`,
  );

/** Reads `KEY=VALUE`. @throws AppError invalid_request */
export function parseNodeLabel(text: string): [key: string, value: string] {
  const at = text.indexOf("=");
  const [key, value] = [text.slice(0, Math.max(0, at)), text.slice(at + 1)];
  if (KEY.test(key) && VALUE.test(value)) return [key, value];
  throw new AppError("invalid_request", `${JSON.stringify(text)} must be KEY=VALUE, each ${FORM}`);
}

/** Words the problems of invalid fields for docker's users, who know no request of `/v1`. */
import type { z } from "zod";
import type { FieldProblem } from "../../domain/index.ts";

/** Fields of `/v1` whose own names would not be recognized. */
const SUBJECTS = new Map(
  Object.entries({
    hosts: "extra hosts",
    dns: "DNS servers",
    env: "environment",
    shm_bytes: "shm size",
    restart: "restart policy",
    stop_grace_s: "stop timeout",
    grace_s: "timeout",
    client_data: "configuration",
    source_image_ref: "image",
  }),
);

/** Zod's default messages, and their replacements. */
const REWORDINGS: readonly (readonly [RegExp, string])[] = [
  [/.*received undefined$|^is required .*/, "is required"],
  [/.*expected (?:record|object), received.*/, "must be an object"],
  [/.*expected array, received.*/, "must be a list"],
  [/.*expected int, received.*/, "must be a whole number"],
  [/.*expected (\w+), received.*/, "must be a $1"],
  [/^too small: .* to have >=1 .*/i, "must not be empty"],
  [/^too big: .* to (have|be) <=/i, "must $1 at most "],
  [/^too small: .* to (have|be) >=/i, "must $1 at least "],
  [/^too big: .* to be </i, "must be less than "],
  [/^too small: .* to be >/i, "must be more than "],
  [/^(?:invalid (?:option|input): )?expected /i, "must be "],
  [/^invalid (?:string: must match pattern.*|input)$/i, "has the wrong form"],
  [/^is not a known field.*/, "needs a newer release on the node"],
];

function describe(subject: string, detail: string): string {
  const rewording = REWORDINGS.find(([pattern]) => pattern.test(detail));
  return `invalid ${subject || "request"}: ${rewording ? detail.replace(...rewording) : detail}`;
}

const joinDistinct = (texts: readonly string[]): string => [...new Set(texts)].join("; ");

/** For a request that docker-api refuses itself. */
export const describeIssues = ({ issues }: z.ZodError): string =>
  joinDistinct(issues.map(({ path, message }) => describe(path.join("."), message)));

function toSubject(pointer: string): string {
  const [field = "", ...rest] = pointer
    .replace(/^\/((guest|main)\/)?/, "")
    .split("/")
    .filter((part) => !/^\d+$/.test(part))
    .map((part) => part.replaceAll("~1", "/").replaceAll("~0", "~"));
  const subject = SUBJECTS.get(field) ?? field.replaceAll("_", " ");
  return rest.length === 0 ? subject : `${subject} (${rest.join(" ")})`;
}

/** For a request that the daemon refuses. A message that is a sentence of its own stays. */
export function describeProblems(message: string, problems: readonly FieldProblem[]): string {
  const listsProblems = problems.some(({ pointer, detail }) =>
    message.includes(`${pointer.slice(1)} ${detail}`),
  );
  const texts = problems
    .filter(({ detail }) => listsProblems || !message.includes(detail))
    .map(({ pointer, detail }) => describe(toSubject(pointer), detail));
  return joinDistinct(listsProblems ? texts : [message, ...texts]);
}

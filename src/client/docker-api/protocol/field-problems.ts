/** Words the problems of invalid fields for docker's users, who know no request of `/v1`. */
import type { z } from "zod";
import {
  describeFields,
  fieldName,
  type FieldProblem,
  isIndex,
  listsProblems,
  toFieldProblem,
  replaceMentions,
} from "../../../domain/index.ts";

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
    working_dir: "working directory",
    delete_when: "auto-remove",
    size_bytes: "size",
    log_bytes: "log size",
  }),
);

function toSubject(path: readonly string[]): string {
  const [field = "request", ...rest] = path.filter(
    (key, at) => !isIndex(key) && !(at === 0 && ["guest", "main"].includes(key)),
  );
  const subject = SUBJECTS.get(field) ?? field.replaceAll("_", " ");
  return `invalid ${subject}${rest.length === 0 ? "" : ` (${rest.join(" ")})`}:`;
}

const reword = (detail: string): string =>
  replaceMentions(detail, (field) => SUBJECTS.get(field))
    .replace(/^is required .*/, "is required")
    .replace(/^is not a known field.*/, "needs an upgrade of the node");

const MAX_SHOWN_ISSUES = 50;

/** For a request that docker-api refuses itself, whose fields are docker's. */
export const describeIssues = ({ issues }: z.ZodError): string =>
  describeFields(issues.slice(0, MAX_SHOWN_ISSUES).map(toFieldProblem), {
    nameField: (path) => `invalid ${path.length === 0 ? "request" : fieldName(path)}:`,
  }).join("; ");

/** Names a field by the place where the user has written it. */
export type NameSource = (path: readonly string[]) => string | undefined;

/** For a request that the daemon refuses. A message that is a sentence of its own stays. */
export function describeProblems(
  message: string,
  problems: readonly FieldProblem[],
  nameSource?: NameSource,
): string {
  const nameField = (path: readonly string[]) => nameSource?.(path) ?? toSubject(path);
  const names = { nameField, reword };
  if (listsProblems(message, problems)) return describeFields(problems, names).join("; ");
  const unsaid = problems.filter(({ detail }) => !message.includes(detail));
  return [message, ...describeFields(unsaid, names)].join("; ");
}

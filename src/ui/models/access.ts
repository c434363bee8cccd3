/** Commands and texts about access tokens and the audit trail. */
import { shellWord } from "../../domain/index.ts";
import type {
  AccessTokenView,
  AuditRequest,
  CreateAccessTokenRequest,
} from "../../domain/index.ts";
import { formatDuration, parseTime } from "../frame/format.ts";
import { status, type Status } from "../frame/status.ts";

const line = (...argv: readonly string[]): string =>
  ["templatecenter", ...argv.map(shellWord)].join(" ");

const flag = (name: string, value: string | undefined): string[] =>
  value === undefined || value === "" ? [] : [`--${name}`, value];

const DAY_SECONDS = 86_400;

export const accessLines = {
  list: (): string => line("token", "list"),
  create: ({ name, role, templates = [], ttl_seconds, e2b }: CreateAccessTokenRequest): string =>
    line(
      ...["token", "create", "--role", role],
      ...flag("name", name),
      ...templates.flatMap((template) => ["--template", template]),
      ...(ttl_seconds === undefined
        ? []
        : ["--expires", `${Math.ceil(ttl_seconds / DAY_SECONDS)}d`]),
      ...(e2b === true ? ["--e2b"] : []),
    ),
  revoke: (name: string): string => line("token", "revoke", name),
  audit: ({ since, actor, action, subject, node }: AuditRequest): string =>
    line(
      "audit",
      ...flag("since", since),
      ...flag("actor", actor),
      ...flag("action", action),
      ...flag("subject", subject),
      ...flag("node", node),
    ),
};

export function accessTokenStatus(
  token: AccessTokenView,
  now: number,
): { readonly state: Status; readonly left: string } {
  const ended = { ...status("STOPPED"), word: token.state === "revoked" ? "Revoked" : "Expired" };
  if (token.state !== "active") return { state: ended, left: "over" };
  const end = parseTime(token.expires_at ?? "");
  const left = end === undefined ? "never" : `in ${formatDuration(Math.max(0, end - now))}`;
  return { state: { ...status("OK"), word: "Active" }, left };
}

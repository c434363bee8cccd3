/** Warns before the last way to administer the cluster over TCP is lost. */
import type { AccessTokenList, AccessTokenView } from "./access-token.ts";

type Tokens = Pick<AccessTokenList, "items" | "has_token_file">;

export const NO_ADMIN_WARNING =
  "no valid token has the role admin, so nobody can manage tokens, projects or nodes over " +
  "TCP or on the page; a new admin token can then only be made through the unix socket of a node";

const isAdmin = ({ role, state }: AccessTokenView): boolean =>
  role === "admin" && state === "active";

/** The tokens of `api_token_file` are admins' tokens too. */
export const hasAdminToken = ({ items, has_token_file }: Tokens): boolean =>
  has_token_file === true || items.some(isAdmin);

/** @param actor the caller who revokes the token */
export function listRevocationWarnings(
  tokens: Tokens,
  token: AccessTokenView,
  actor: string,
): string[] {
  if (token.state !== "active") return [];
  const items = tokens.items.filter(({ token_id }) => token_id !== token.token_id);
  const isLast = isAdmin(token) && !hasAdminToken({ ...tokens, items });
  return [
    ...(actor === `token:${token.name}` ? ["this is your own token, so your access ends"] : []),
    ...(isLast ? [`this is the last admin token. Without it, ${NO_ADMIN_WARNING}`] : []),
  ];
}

/** The actions on access tokens. */
import {
  type AccessTokenList,
  type AccessTokenView,
  AppError,
  type CreatedAccessToken,
  NO_ADMIN_WARNING,
  ROLES,
  ROLE_DESCRIPTIONS,
  hasAdminToken,
  listRevocationWarnings,
} from "../../domain/index.ts";
import { newAccessToken } from "./new-tokens.ts";
import { FORMATS, type Input } from "../models/inputs.ts";
import { sentence } from "../models/templates.ts";
import { type Action, type SubjectKind, noSubject } from "./action.ts";

const DAY = 86_400;

const INPUTS: readonly Input[] = [
  { name: "name", label: "Name", hint: "Appears in the audit trail. Without one it gets a number" },
  {
    name: "role",
    label: "Role",
    hint: "Each role includes those above it",
    kind: "select",
    options: ROLES.map((role) => [role, `${role}: ${ROLE_DESCRIPTIONS[role]}`]),
  },
  {
    name: "project",
    label: "Project",
    hint: "The token sees only what this project owns. Blank: all projects",
  },
  {
    name: "templates",
    label: "Templates",
    hint: "For the role use: ids, names or tags, one per line; * stands for any text. Blank: all",
    kind: "lines",
  },
  {
    name: "ttl_seconds",
    label: "Good for",
    hint: "The token is refused after this time",
    kind: "select",
    format: FORMATS.count,
    options: [
      [String(DAY), "1 day"],
      [String(7 * DAY), "7 days"],
      [String(30 * DAY), "30 days"],
      [String(365 * DAY), "1 year"],
      ["", "Until it is revoked"],
    ],
  },
  { name: "e2b", label: "For E2B's SDKs", hint: "In the form that they accept", kind: "checkbox" },
];

export const needsNoToken = ({ required, has_token_file }: AccessTokenList): boolean =>
  !required && has_token_file !== true;

/** Takes `?project=`. */
const create: Action<undefined, CreatedAccessToken> = {
  on: noSubject("tokens"),
  path: "/tokens/new",
  route: "POST /v1/tokens",
  label: "Make a token",
  tone: "primary",
  isLong: true,
  describe(_subject, { services }, { project = "", role }) {
    const tokens = services.accessTokens.list();
    const lacksAdmin = !hasAdminToken(tokens);
    // An admin's token that expires would lock the operator out later.
    const initial =
      lacksAdmin && project === ""
        ? { role: "admin" }
        : { role: "read", project, ttl_seconds: String(30 * DAY) };
    const isFirst = needsNoToken(tokens);
    return {
      title: "Make an access token",
      effects: [
        isFirst
          ? "This is the first token. From then on, requests over TCP need a token at every node, and this browser is signed in with the new token."
          : "It is for people, scripts and SDKs that reach a node over TCP.",
        ...(lacksAdmin && (role ?? initial.role) !== "admin"
          ? [sentence(`make an admin's token first. Otherwise ${NO_ADMIN_WARNING}`)]
          : []),
      ],
      verb: "Make token",
      inputs: INPUTS,
      initial,
      isNavigation: isFirst,
    };
  },
  done: (made, _subject, visitor) => ({
    title: "The token was made",
    body: newAccessToken(made, visitor.now),
    token: made.token,
  }),
};

const TOKEN: SubjectKind<AccessTokenView> = {
  section: "tokens",
  async find(visitor, id) {
    const { items } = await visitor.call<AccessTokenList>({ route: "GET /v1/tokens" });
    const token = items.find(({ token_id }) => token_id === id);
    if (token !== undefined) return token;
    throw new AppError("access_token_not_found", `access token ${JSON.stringify(id)} not found`);
  },
  key: (token) => token.token_id,
  name: (token) => token.name,
  page: () => "/ui/tokens",
};

const revoke: Action<AccessTokenView> = {
  on: TOKEN,
  path: "/tokens/:id/revoke",
  route: "DELETE /v1/tokens/{id}",
  label: "Revoke",
  tone: "danger",
  findObstacle: ({ state }) => (state === "active" ? undefined : `the token is already ${state}`),
  describe: (token, { services, caller }) => ({
    title: `Revoke the token ${token.name}?`,
    effects: [
      ...listRevocationWarnings(services.accessTokens.list(), token, caller.actor).map(sentence),
      "Requests with it are refused at every node, and sign-ins with it end.",
      "Sandboxes that it has started go on.",
    ],
    verb: "Revoke token",
  }),
  done: () => "The token was revoked.",
};

export const TOKEN_ACTIONS = { create, revoke };

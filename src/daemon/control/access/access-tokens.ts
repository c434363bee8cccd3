/**
 * Access tokens: creates and revokes them by quorum, and finds them in this node's catalog. So a
 * node that is cut off from the others keeps using the tokens that it knows.
 */
import { createHash } from "node:crypto";
import {
  getTokenExpiry,
  defineIndex,
  selectIf,
  AppError,
  LIMITS,
  NO_ADMIN_WARNING,
  hasAdminToken,
  accessTokenState,
  accessTokenView,
  errorText,
  timestampNow,
  projectField,
  findCarriedId,
  listCarriedIds,
  type AccessToken,
  type AccessTokenService,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { WithName } from "./name-turns.ts";
import type { Projects } from "./projects.ts";
import type { WithinLimit } from "../limits/reservations.ts";

/** Row that is there while requests over TCP need a token. It outlives the cluster's records. */
const REQUIRED = "access-tokens-required";
/** Name of the token in `api_token_file`. */
const FILE_TOKEN = "api";

const NOTE_PAUSE_MS = 60_000;

const FIRST_NOTE =
  "this is the first token: from now on requests over TCP need one at every node, also those that " +
  "only read. The unix socket needs none. `templatecenter token reset` deletes all tokens and ends this";
const FIRST_NOTE_WITHOUT_ADMIN = `${FIRST_NOTE}. Warning: ${NO_ADMIN_WARNING}`;

export interface AccessTokens extends AccessTokenService {
  /** Reads whether tokens are required, before the first request. */
  load(): Promise<void>;
  /** True since the first token, also when all have expired. */
  isRequired(): boolean;
  /** @param sha256 of the secret, in hex; also finds tokens that are no longer valid */
  find(sha256: string): AccessToken | undefined;
  /** False for a token that was revoked, has expired or is unknown, unless none is required. */
  isActive(tokenId: string): boolean;
  isSuspended(project: string): boolean;
  /** Records the time of last use, throttled and in the background. */
  used(token: AccessToken): void;
  stop(): void;
}

export interface AccessTokenDeps extends NodeDeps<
  "clock" | "random" | "log" | "catalog" | "records" | "projectSuspensions"
> {
  readonly projects: Pick<Projects, "read">;
  /** True if the node has `api_token_file`. */
  readonly hasTokenFile: boolean;
  readonly withName: WithName;
  readonly withinLimit: WithinLimit;
}

const TOKENS_BY_HASH = defineIndex("token", ({ secret_sha256 }) => [secret_sha256]);

const TOKENS_BY_NAME = defineIndex("token", ({ name }) => [name], {
  getPosition: ({ created_at }) => created_at,
});
const UNREVOKED_BY_NAME = defineIndex(
  "token",
  ({ name, revoked_at }) => (revoked_at === undefined ? [name] : []),
  { getPosition: getTokenExpiry },
);
const TOKENS_BY_END = defineIndex("token", () => selectIf(true), {
  getPosition: (token) => token.revoked_at ?? getTokenExpiry(token),
});
/** Also has the records that cannot be read. */
const ALL_RECORDS = defineIndex("cluster", (_value, { id }) =>
  selectIf(findCarriedId("token", { kind: "cluster", id }) !== undefined),
);

/** A creation deletes at most this many old tokens, so that it never waits for a backlog. */
const MAX_DROPPED = 4;

const sha256Hex = (text: string): string => createHash("sha256").update(text).digest("hex");
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

export function createAccessTokens(deps: AccessTokenDeps): AccessTokens {
  const { catalog, records, clock, random, log } = deps;
  const settings = catalog.table("setting");
  let isRequired = false;
  const noting = new Set<string>();
  const now = (): string => timestampNow(clock);

  const keys = (): string[] => listCarriedIds(catalog, "token");
  const hasRecords = (): boolean => records.index(ALL_RECORDS).count() > 0;

  let written: Promise<unknown> = Promise.resolve();
  const setRequired = (next: boolean): void => {
    if (next === isRequired) return;
    isRequired = next;
    written = (next ? settings.put(REQUIRED, true) : settings.delete(REQUIRED)).catch(
      (error: unknown) => {
        log.warn("a setting of access tokens was not written", { reason: errorText(error) });
      },
    );
  };
  const off = catalog.subscribe((entry) => {
    if (findCarriedId("token", entry) === undefined) return;
    // Expired tokens have records too, so only a reset removes the last record.
    setRequired(hasRecords());
  });

  /** Forgets tokens that ended long ago. Called after a new one was made, so that one is left. */
  const dropOld = async (): Promise<void> => {
    const before = new Date(clock.now() - LIMITS.deadAccessTokenKeptMs).toISOString();
    for (let dropped = 0; dropped < MAX_DROPPED; dropped++) {
      const oldest = records.index(TOKENS_BY_END).findAfter();
      if (oldest === undefined || oldest.position >= before) return;
      await records.update("token", oldest.id, () => null);
    }
  };

  /** Prefers the active token to the newest one. */
  const findByName = (name: string): AccessToken | undefined =>
    (
      records.index(UNREVOKED_BY_NAME).findAfter(name, now()) ??
      records.index(TOKENS_BY_NAME).findBefore(name)
    )?.value;

  const assertFree = (name: string): void => {
    const isTaken = records.index(UNREVOKED_BY_NAME).count(name, now()) > 0;
    if (!isTaken && name !== FILE_TOKEN) return;
    const owner = isTaken ? "an active access token" : "the token of api_token_file";
    throw new AppError("access_token_name_taken", `${name} is the name of ${owner}`);
  };

  const lookUp = (idOrName: string): AccessToken | undefined =>
    records.get("token", idOrName) ?? findByName(idOrName);

  const findNamed = (idOrName: string): AccessToken => {
    const found = lookUp(idOrName);
    if (found !== undefined) return found;
    const text = `access token ${JSON.stringify(idOrName)} not found`;
    throw new AppError("access_token_not_found", text);
  };

  return {
    async load() {
      isRequired = (await settings.get(REQUIRED)) === true;
      if (hasRecords()) setRequired(true);
    },
    isRequired: () => isRequired,
    find: (sha256) => records.index(TOKENS_BY_HASH).findAfter(sha256)?.value,
    lookUp,
    isActive(tokenId) {
      const token = records.get("token", tokenId);
      return token === undefined ? !isRequired : accessTokenState(token, clock.now()) === "active";
    },
    isSuspended: (project) => deps.projectSuspensions?.isSuspended({ project }) === true,
    list: () => ({
      items: [...records.list("token")]
        .sort((a, b) => (a.created_at < b.created_at ? 1 : -1))
        .map((token) => accessTokenView(token, clock.now())),
      required: isRequired,
      has_token_file: deps.hasTokenFile,
    }),
    async create(request, context) {
      const token_id = hex(random.bytes(6));
      const { role, ttl_seconds: ttl, name = `token-${token_id}` } = request;
      if (request.project !== undefined) await deps.projects.read(request.project);
      assertFree(name);
      const isFirst = !isRequired;
      const secret = `${request.e2b === true ? "e2b" : "tct"}_${hex(random.bytes(20))}`;
      const token: AccessToken = {
        token_id,
        name,
        role,
        ...projectField(request),
        ...(role === "use" ? { templates: request.templates ?? ["*"] } : {}),
        secret_sha256: sha256Hex(secret),
        created_at: now(),
        created_by: context.actor.slice(0, 256),
        ...(ttl === undefined
          ? {}
          : { expires_at: new Date(clock.now() + ttl * 1_000).toISOString() }),
      };
      const write = () => {
        assertFree(name);
        return deps.withinLimit({ kind: "token" }, token_id, () =>
          records.update("token", token_id, () => token, { isNew: true }),
        );
      };
      // A generated name needs no claim.
      await (request.name === undefined ? write() : deps.withName("access token", name, write));
      await dropOld();
      const view = accessTokenView(token, clock.now());
      if (!isFirst) return { ...view, token: secret };
      const hasAdmin = hasAdminToken({ items: [view], has_token_file: deps.hasTokenFile });
      return { ...view, token: secret, note: hasAdmin ? FIRST_NOTE : FIRST_NOTE_WITHOUT_ADMIN };
    },
    async revoke(idOrName, context) {
      const { token_id } = findNamed(idOrName);
      const revoked = { revoked_at: now(), revoked_by: context.actor.slice(0, 256) };
      await records.update("token", token_id, (token) =>
        token === undefined || token.revoked_at !== undefined
          ? undefined
          : { ...token, ...revoked },
      );
    },
    async reset() {
      for (const id of keys()) await records.update("token", id, () => null);
      // A node that has left its cluster has the setting without any record.
      setRequired(hasRecords());
      await written;
    },
    used({ token_id, last_used_at: last = "" }) {
      const isLately = Date.parse(last) > clock.now() - LIMITS.tokenUseNotedMs;
      if (isLately || noting.has(token_id)) return;
      noting.add(token_id);
      const last_used_at = now();
      records
        .update("token", token_id, (token) => token && { ...token, last_used_at })
        // Without a quorum a later use is noted.
        .catch(() => undefined)
        .finally(() => clock.after(NOTE_PAUSE_MS, () => noting.delete(token_id)));
    },
    stop: off,
  };
}

/**
 * Authorises requests to a registry: anonymously, with name and password, or with a token from the
 * registry's token server (Docker's token authentication).
 */
import { z } from "zod";
import type { AppError, Clock } from "../../domain/index.ts";
import { parseChallenges } from "./challenge.ts";
import type { Challenge } from "./challenge.ts";
import { networkFailure, unavailable } from "./http.ts";
import type { HttpResponse, HttpClient } from "./http.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { refusedLogin, type Login, type LoginSearch } from "./login.ts";
import { readLimited, statusFailure } from "./status.ts";

/** Token servers also write null, a blank, or a number as text. */
const text = z.string().catch("");
export const tokenResponseSchema = z.object({
  token: text,
  access_token: text,
  refresh_token: text,
  expires_in: z.coerce.number().positive().catch(0),
});

interface Token {
  readonly header: string;
  readonly scope: string;
  /** Monotonic milliseconds. */
  readonly expiresAtMs: number;
}

/** Request for a token, kept so that the token can be renewed before it expires. */
interface TokenRequest {
  readonly registry: URL;
  readonly challenge: Challenge;
  /** Scopes, separated by spaces. */
  readonly scope: string;
}

export interface AuthInput {
  readonly client: Pick<HttpClient, "get">;
  readonly clock: Clock;
  /** Called once, when the registry requires a login. */
  readonly findLogin: () => Promise<LoginSearch>;
  /** Blank to check only the login. */
  readonly repository: string;
  readonly signal: AbortSignal;
}

/** Authorises access to one repository of one registry during one pull. */
export class Authorizer {
  readonly #input: AuthInput;
  #search: Promise<LoginSearch> | undefined;
  /** Header that is sent with every request: a password, or a token that does not expire. */
  #fixed: string | undefined;
  #token: Token | undefined;
  #tokenRequest: TokenRequest | undefined;
  #pending: Promise<void> | undefined;
  /** Refresh token that has replaced the saved one. */
  #refreshToken: string | undefined;

  constructor(input: AuthInput) {
    this.#input = input;
  }

  /** Returns the `Authorization` header, or undefined while the registry has not requested one. */
  async header(): Promise<string | undefined> {
    if (this.#fixed !== undefined) return this.#fixed;
    if (this.#tokenRequest === undefined) return undefined;
    if (!this.#isFresh()) await this.#share(this.#tokenRequest);
    return this.#token?.header;
  }

  /**
   * Handles a 401 of the registry.
   * @param used header of the refused request; if another request has renewed it meanwhile, the new
   * one is used
   * @throws AppError registry_unauthorized without a suitable login
   */
  async renew(response: HttpResponse, used: string | undefined): Promise<void> {
    if (this.#isFresh() && this.#token?.header !== used) return;
    const challenges = parseChallenges(response.headers("www-authenticate"));
    const isBasic = challenges.some(({ scheme }) => scheme === "basic");
    // Harbor demands a password once a token has expired, also where everybody may pull.
    const bearer =
      challenges.find(
        ({ scheme, parameters }) => scheme === "bearer" && (parameters.has("realm") || !isBasic),
      ) ?? this.#tokenRequest?.challenge;
    const { login } = await this.#found();
    const fixed = bearer === undefined ? basicHeader(login) : tokenHeader(login?.registryToken);
    if (fixed !== undefined && this.#fixed === undefined && (isBasic || bearer !== undefined)) {
      this.#fixed = fixed;
      return;
    }
    if (bearer === undefined || this.#fixed !== undefined)
      throw await this.unauthorizedError(response);
    const scope = this.#scopeAfter(used, bearer);
    this.#token = undefined;
    await this.#share({ registry: response.url, challenge: bearer, scope });
  }

  /** Returns the error for a 401 or 403 that no other header would change. */
  async unauthorizedError({
    url,
    status,
  }: Pick<HttpResponse, "url" | "status">): Promise<AppError> {
    const isKnown = this.#token !== undefined || (this.#fixed !== undefined && status === 403);
    return refusedLogin(
      { host: url.host, status, isKnown: isKnown && this.#input.repository !== "" },
      await this.#found(),
    );
  }

  #found(): Promise<LoginSearch> {
    this.#search ??= this.#input.findLogin();
    return this.#search;
  }

  #isFresh(): boolean {
    return this.#token !== undefined && this.#input.clock.monotonic() < this.#token.expiresAtMs;
  }

  /**
   * Requests only the needed scope, so that a registry can't obtain a more powerful token. A
   * registry that refuses that token may know the repository by another name, which it then
   * reports.
   */
  #scopeAfter(used: string | undefined, challenge: Challenge): string {
    if (this.#input.repository === "") return "";
    const own = `repository:${this.#input.repository}:pull`;
    const isRefused = this.#token?.header === used && this.#token?.scope === own;
    return (isRefused ? pullScope(challenge) : undefined) ?? own;
  }

  /** Parallel downloads that find the token expired share one new token. */
  async #share(tokenRequest: TokenRequest): Promise<void> {
    if (this.#pending === undefined) {
      this.#tokenRequest = tokenRequest;
      this.#pending = this.#fetchToken(tokenRequest).finally(() => {
        this.#pending = undefined;
      });
    }
    await this.#pending;
  }

  async #fetchToken({ registry, challenge, scope }: TokenRequest): Promise<void> {
    const { client, clock, signal } = this.#input;
    const { login } = await this.#found();
    const url = tokenUrl(registry, challenge);
    const service = challenge.parameters.get("service");
    const refreshToken = this.#refreshToken ?? login?.identityToken;
    const headers = { accept: "application/json" };
    let response: HttpResponse;
    if (refreshToken === undefined) {
      if (service !== undefined) url.searchParams.set("service", service);
      url.searchParams.delete("scope");
      for (const part of scope.split(" ").filter(Boolean)) url.searchParams.append("scope", part);
      response = await client.get({ url, headers, authorization: basicHeader(login), signal });
    } else {
      const grant = { grant_type: "refresh_token", refresh_token: refreshToken };
      const form = new URLSearchParams({ ...grant, client_id: "templatecenter", scope });
      if (service !== undefined) form.set("service", service);
      response = await client.get({ url, headers, form, signal });
    }
    const { status } = response;
    if (status !== 200) {
      await response.discard();
      const isRefused = status === 401 || status === 403;
      // OAuth2 responds with 400 to a refresh token that has expired.
      if (isRefused || (status === 400 && refreshToken !== undefined)) {
        throw await this.unauthorizedError({ url: registry, status });
      }
      // An unknown repository at the token server does not mean that the image is missing.
      if (status === 404) throw unavailable(url.host, "no token endpoint", { status });
      throw statusFailure(response, clock);
    }
    const parsed = await this.#readResponse(response);
    if (parsed.refresh_token !== "") this.#refreshToken = parsed.refresh_token;
    const header = tokenHeader(parsed.token || parsed.access_token);
    if (header === undefined)
      throw unavailable(url.host, "the token server's response contains no token");
    const lifetimeMs = parsed.expires_in * 1000 || SOURCE_LIMITS.tokenLifetimeMs;
    // The margin is at most half of the lifetime. Otherwise a short-lived token would never be
    // valid.
    const marginMs = Math.min(SOURCE_LIMITS.tokenMarginMs, lifetimeMs / 2);
    this.#token = { header, scope, expiresAtMs: clock.monotonic() + lifetimeMs - marginMs };
  }

  async #readResponse(response: HttpResponse): Promise<z.output<typeof tokenResponseSchema>> {
    const { host } = response.url;
    try {
      const bytes = await readLimited(response, SOURCE_LIMITS.tokenBytes);
      return tokenResponseSchema.parse(JSON.parse(Buffer.from(bytes).toString("utf8")));
    } catch (error) {
      if (!(error instanceof SyntaxError) && !(error instanceof z.ZodError)) {
        throw networkFailure(error, host, this.#input.signal);
      }
      // Without the cause, because the parser's message may quote the token.
      throw unavailable(host, "the token server's response is not valid");
    }
  }
}

/** @throws AppError registry_unavailable for a token server that must not receive a password */
function tokenUrl(registry: URL, challenge: Challenge): URL {
  const realm = challenge.parameters.get("realm") ?? "";
  if (!URL.canParse(realm))
    throw unavailable(registry.host, "its token server's address is not valid");
  const url = new URL(realm);
  // A registry behind a proxy that ends TLS may not know that it is reached by https.
  if (registry.protocol === "https:" && url.host === registry.host) url.protocol = "https:";
  const isAllowed =
    url.protocol === "https:" || (url.protocol === "http:" && registry.protocol === "http:");
  if (!isAllowed) throw unavailable(registry.host, "its token server does not use https");
  url.username = "";
  url.password = "";
  return url;
}

/** Returns the repositories that a challenge names, to pull only. */
function pullScope(challenge: Challenge): string | undefined {
  const scopes = (challenge.parameters.get("scope") ?? "").split(/\s+/).flatMap((scope) => {
    const [, repository, actions = ""] = /^(repository:.+):([a-z,*]+)$/.exec(scope) ?? [];
    const mayPull = actions.split(",").some((action) => action === "pull" || action === "*");
    return repository !== undefined && mayPull ? [`${repository}:pull`] : [];
  });
  return scopes.length === 0 ? undefined : scopes.join(" ");
}

const basicHeader = (login: Login | undefined): string | undefined =>
  login === undefined || login.username === ""
    ? undefined
    : `Basic ${Buffer.from(`${login.username}:${login.password}`, "utf8").toString("base64")}`;

/** Undefined for text that is not a token, which a header could not hold. */
const tokenHeader = (token: string | undefined): string | undefined =>
  token !== undefined && /^[\x21-\x7e]+$/.test(token) ? `Bearer ${token}` : undefined;

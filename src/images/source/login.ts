/** Logins for registries, and the errors of registries that refuse them. */
import { AppError, TOKEN_USERS } from "../../domain/index.ts";

export interface Login {
  readonly username: string;
  readonly password: string;
  /** Refresh token that the registry's token server exchanges for tokens (OAuth2). */
  readonly identityToken?: string | undefined;
  /** Token that the registry itself takes. */
  readonly registryToken?: string | undefined;
  /** Origin for messages, such as `from ~/.docker/config.json`. */
  readonly origin: string;
}

export interface LoginSearch {
  readonly login?: Login | undefined;
  /** Reasons why saved logins could not be used. They matter only if the registry wants a login. */
  readonly problems: readonly string[];
}

/** Returns undefined if the fields contain no usable credentials. */
export function toLogin(
  saved: Omit<Login, "username" | "password"> & { username: string; password: string },
): Login | undefined {
  const { username, password } = saved;
  if (username === TOKEN_USERS.identity)
    return toLogin({ ...saved, username: "", identityToken: password });
  if (username === TOKEN_USERS.registry)
    return toLogin({ ...saved, username: "", registryToken: password });
  return username || saved.identityToken || saved.registryToken ? saved : undefined;
}

/** Names a login without its secret. */
const described = ({ username, origin }: Login): string =>
  username === "" ? `the token ${origin}` : `the login of ${username} ${origin}`;

/** Reports how far a request got that was refused with 401 or 403. */
export interface LoginFailure {
  readonly host: string;
  readonly status: number;
  /** True if the token server had accepted the login. */
  readonly isKnown: boolean;
}

export function refusedLogin(
  { host, status, isKnown }: LoginFailure,
  { login, problems }: LoginSearch,
): AppError {
  const message =
    login === undefined
      ? [`registry ${host} needs a login, or there is no such image`, ...problems].join("; ")
      : isKnown
        ? `registry ${host} knows ${described(login)}, which may not pull this image, ` +
          "or there is no such image"
        : `registry ${host} refused ${described(login)}`;
  return new AppError("registry_unauthorized", message, { meta: { host, status } });
}

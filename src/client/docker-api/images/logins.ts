/** Translates the logins of docker's clients, and checks them for `docker login`. */
import { z } from "zod";
import { TOKEN_USERS } from "../../../domain/index.ts";
import type { Engine } from "../engine.ts";
import { DockerError } from "../protocol/errors.ts";
import type { Exchange } from "../protocol/exchange.ts";
import { findPullRules } from "./images.ts";

const text = z.string().optional();
const authSchema = z.object({
  username: text,
  password: text,
  identitytoken: text,
  registrytoken: text,
  serveraddress: text,
});

const toFields = (registry_username: string, registry_password: string) => ({
  registry_username,
  registry_password,
});

/** A token takes precedence over the password, as in dockerd. */
function toLogin({ username, password, identitytoken, registrytoken }: z.infer<typeof authSchema>) {
  if (registrytoken) return toFields(TOKEN_USERS.registry, registrytoken);
  if (identitytoken) return toFields(TOKEN_USERS.identity, identitytoken);
  return username && password ? toFields(username, password) : undefined;
}

export const loginSchema = authSchema.transform((auth) => toLogin(auth) ?? {});

/** The client saves the login itself, and sends it with each pull. */
export async function checkLogin(engine: Engine, call: Exchange): Promise<object> {
  const auth = await call.json(authSchema);
  const login = toLogin(auth);
  if (login === undefined)
    throw new DockerError(400, "a login needs a username and a password, or a token");
  const body = {
    registry: auth.serveraddress || "docker.io",
    ...login,
    pull_rules: findPullRules(engine),
  };
  await engine.client.call("POST /v1/images/check-login", {
    body,
    signal: call.signal,
    silenceMs: 0,
  });
  return { Status: "Login Succeeded", IdentityToken: "" };
}

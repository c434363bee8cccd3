/** The user of a call, and the paths that it names. */
import { posix } from "node:path";
import type { IncomingMessage } from "node:http";
import {
  isAppError,
  type GuestAccess,
  type GuestAccounts,
  type GuestUser,
} from "../../../domain/index.ts";
import type { CommandDefaults } from "../../control/sandboxes/guest-commands.ts";
import { RpcError } from "./errors.ts";

/** The name in `Authorization: Basic`, whose password means nothing. Blank without one. */
export function basicUser({ headers }: IncomingMessage): string {
  const [, encoded = ""] = /^Basic +(\S+)$/i.exec(headers.authorization ?? "") ?? [];
  return Buffer.from(encoded, "base64").toString().split(":")[0] ?? "";
}

export interface CallUser extends GuestUser {
  /** As the guest's agent finds it. */
  readonly wanted: string;
  readonly accounts: GuestAccounts;
  /** The folder of relative commands: the template's, or else the user's home. */
  readonly folder: string;
}

/** @throws RpcError unauthenticated for an unknown user */
export async function findUser(
  access: GuestAccess,
  defaults: CommandDefaults,
  name: string,
): Promise<CallUser> {
  const accounts = await access.accounts();
  const wanted = name || defaults.user;
  try {
    const user = accounts.find(wanted);
    const { workingDir } = defaults;
    const isSet = workingDir !== "" && workingDir !== "/";
    const folder = isSet ? posix.resolve("/", workingDir) : user.home;
    return { ...user, wanted, accounts, folder };
  } catch (error) {
    if (!isAppError(error, "invalid_request")) throw error;
    throw new RpcError("unauthenticated", `invalid username: ${error.message}`);
  }
}

/** Completes a path: `~` and relative ones begin at the user's home. */
export function pathFor(path: string, { home, folder }: CallUser): string {
  if (path === "") return folder;
  const full = path === "~" || path.startsWith("~/") ? `${home}/${path.slice(1)}` : path;
  return posix.resolve("/", home, full);
}

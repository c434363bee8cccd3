/** Completes an image's reference and login with what only this machine knows. */
import { resolve } from "node:path";
import { AppError, parsePassword, splitLocalImage } from "../../domain/core.ts";
import type { CliIo } from "../api/io.ts";
import { readTextFile } from "../../system/text-file.ts";

/** Makes the path of a local image absolute: the daemon runs in another folder than the caller. */
export function absoluteReference(image: string): string {
  const local = splitLocalImage(image.trim());
  if (local === undefined || local.rest === "") return image;
  const { kind, rest } = local;
  const at = rest.indexOf(":");
  const path = at < 0 ? rest : rest.slice(0, at);
  return `${kind}:${resolve(path)}${at < 0 ? "" : rest.slice(at)}`;
}

/** @throws AppError invalid_request when two flags give a password */
export async function registryPassword(
  io: CliIo,
  flags: PasswordFlags,
): Promise<string | undefined> {
  const { registryPassword: typed, registryPasswordFile, registryPasswordStdin } = flags;
  const given = [typed, registryPasswordFile, registryPasswordStdin];
  if (given.filter((one) => one !== undefined).length > 1) {
    throw new AppError("invalid_request", "give the registry password with one option only");
  }
  if (registryPasswordStdin === true) return parsePassword(await io.readStdin(), "standard input");
  if (registryPasswordFile !== undefined) return readPassword(registryPasswordFile);
  if (typed !== undefined) {
    io.err(
      "warning: --registry-password shows in the process list; use --registry-password-stdin\n",
    );
    return typed;
  }
  return io.env["TEMPLATECENTER_REGISTRY_PASSWORD"];
}

interface PasswordFlags {
  readonly registryPassword?: string;
  readonly registryPasswordStdin?: boolean;
  readonly registryPasswordFile?: string;
}

/** @throws AppError invalid_request */
export async function readPassword(file: string): Promise<string> {
  const name = "the password file";
  return parsePassword(await readTextFile(file, name), `${name} ${file}`);
}

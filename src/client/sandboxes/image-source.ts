/** Completes an image's reference and login with what only this machine knows. */
import { existsSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import {
  AppError,
  isAppError,
  parsePassword,
  shellWord,
  splitLocalImage,
} from "../../domain/core.ts";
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

const NO_SUCH_IMAGE = /^(?:invalid_image_reference|image_not_found|registry_\w+)$/;

/** Returns the advice for a file or folder that was named in place of an image. */
function findPathHint(path: string): string | undefined {
  if (existsSync(join(path, "oci-layout")))
    return `to use the image in this folder, write ${shellWord(`oci:${path}`)}`;
  if (existsSync(join(path, "Dockerfile")))
    return `build the folder's image first: templatecenter build -t NAME ${shellWord(path)}`;
  // A program such as `busybox` may lie in the working folder by chance.
  const isArchive = /^[./]|\.(?:tar|tgz|gz|xz|bz2|zst)$/.test(path);
  return isArchive && existsSync(path) && statSync(path).isFile()
    ? `to use the image in this file, write ${shellWord(`docker-archive:${path}`)}`
    : undefined;
}

/** Adds the right reference to the error about an image that is a path on this machine. */
export function withPathHint(error: unknown, typed: string): unknown {
  if (typed === "" || !isAppError(error) || !NO_SUCH_IMAGE.test(error.code)) return error;
  const hint = findPathHint(typed);
  return hint ? new AppError(error.code, error.message, { meta: { ...error.meta, hint } }) : error;
}

/** @throws AppError invalid_request when two flags give a password */
export async function registryPassword(
  io: CliIo,
  flags: PasswordFlags,
): Promise<string | undefined> {
  const { registryPassword: typed, registryPasswordFile, registryPasswordStdin } = flags;
  const given = [typed, registryPasswordFile, registryPasswordStdin];
  if (given.filter((source) => source !== undefined).length > 1) {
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

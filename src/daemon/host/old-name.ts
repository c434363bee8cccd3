/**
 * Puts a link named `cubemastercli` beside the installed program, so that scripts written for
 * CubeSandbox find it.
 */
import { lstat, readlink, realpath, symlink, unlink } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { AppError } from "../../domain/index.ts";

const OLD_NAME = "cubemastercli";
const OWN_NAME = "templatecenter";
/** Where the service looks for the program, whatever the caller's own PATH is. */
const SERVICE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

export interface CalledProgram {
  /** Path by which the program was called: a link in a folder of PATH, or `main.js` itself. */
  readonly called: string;
  /** The caller's PATH. */
  readonly path: string;
}

interface LinkLocation {
  readonly link: string;
  /** Relative, so that the link survives upgrades, and can be moved with its folder. */
  readonly target: string;
  readonly isOnPath: boolean;
}

const resolvePath = (path: string): Promise<string | undefined> =>
  realpath(path).catch(() => undefined);

async function findLinkLocation({ called, path }: CalledProgram): Promise<LinkLocation> {
  const folders = [...path.split(":"), ...SERVICE_PATH.split(":")].filter(
    (folder) => folder !== "",
  );
  const real = await resolvePath(called);
  const found = basename(called) === OWN_NAME ? [called] : [];
  for (const folder of folders) {
    const path = join(folder, OWN_NAME);
    if (real !== undefined && (await resolvePath(path)) === real) found.push(path);
  }
  const program = found[0] ?? called;
  const folder = dirname(program);
  return {
    link: join(folder, OLD_NAME),
    target: basename(program),
    isOnPath: folders.includes(folder),
  };
}

/** Reports whether there is nothing, a link of ours, or something else. */
async function examine({ link, target }: LinkLocation, { called }: CalledProgram) {
  const found = await lstat(link).catch(() => undefined);
  if (found === undefined) return "free";
  if (!found.isSymbolicLink()) return "foreign";
  // The program may be gone already.
  if ((await readlink(link)) === target) return "ours";
  const real = await resolvePath(link);
  return real !== undefined && real === (await resolvePath(called)) ? "ours" : "foreign";
}

export interface OldNameLink {
  readonly link: string;
  readonly isNew: boolean;
  /** Commands that make shells find the link. */
  readonly next: readonly string[];
}

/**
 * Never replaces an existing file. @throws AppError config_invalid for another file of that name,
 * or when the folder cannot be written
 */
export async function linkOldName(program: CalledProgram): Promise<OldNameLink> {
  const location = await findLinkLocation(program);
  const { link, target, isOnPath } = location;
  const next = isOnPath ? [] : [`ln -s ${link} /usr/local/bin/${OLD_NAME}`];
  const state = await examine(location, program);
  if (state === "ours") return { link, isNew: false, next };
  if (state === "free") {
    try {
      await symlink(target, link);
      return { link, isNew: true, next };
    } catch (cause) {
      if (!(cause instanceof Error && "code" in cause && cause.code === "EEXIST")) {
        throw new AppError("config_invalid", `${link} cannot be written`, { cause });
      }
    }
  }
  const hint = `move it away and repeat this command, or link ${join(dirname(link), target)} elsewhere`;
  throw new AppError("config_invalid", `${link} exists and is not a link to this program`, {
    meta: { hint: `${hint} under the name ${OLD_NAME}` },
  });
}

/** Removes the link if it is ours. @returns its path, if it was removed */
export async function unlinkOldName(program: CalledProgram): Promise<string | undefined> {
  const location = await findLinkLocation(program);
  if ((await examine(location, program)) !== "ours") return undefined;
  try {
    await unlink(location.link);
    return location.link;
  } catch (cause) {
    throw new AppError("config_invalid", `${location.link} cannot be removed`, { cause });
  }
}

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

interface Place {
  readonly link: string;
  /** Relative, so that the link survives upgrades, and can be moved with its folder. */
  readonly target: string;
  readonly isOnPath: boolean;
}

const realOf = (path: string): Promise<string | undefined> => realpath(path).catch(() => undefined);

async function placeFor({ called, path }: CalledProgram): Promise<Place> {
  const folders = [...path.split(":"), ...SERVICE_PATH.split(":")].filter((one) => one !== "");
  const real = await realOf(called);
  const found = basename(called) === OWN_NAME ? [called] : [];
  for (const folder of folders) {
    const one = join(folder, OWN_NAME);
    if (real !== undefined && (await realOf(one)) === real) found.push(one);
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
async function examine({ link, target }: Place, { called }: CalledProgram) {
  const found = await lstat(link).catch(() => undefined);
  if (found === undefined) return "free";
  if (!found.isSymbolicLink()) return "foreign";
  // The program may be gone already.
  if ((await readlink(link)) === target) return "ours";
  const real = await realOf(link);
  return real !== undefined && real === (await realOf(called)) ? "ours" : "foreign";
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
  const place = await placeFor(program);
  const { link, target, isOnPath } = place;
  const next = isOnPath ? [] : [`ln -s ${link} /usr/local/bin/${OLD_NAME}`];
  const state = await examine(place, program);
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
  const place = await placeFor(program);
  if ((await examine(place, program)) !== "ours") return undefined;
  try {
    await unlink(place.link);
    return place.link;
  } catch (cause) {
    throw new AppError("config_invalid", `${place.link} cannot be removed`, { cause });
  }
}

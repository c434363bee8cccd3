/** Saves a sandbox's file on this machine. An existing file changes only when the new one is whole. */
import { randomUUID } from "node:crypto";
import { constants, createReadStream, createWriteStream, type Stats } from "node:fs";
import * as fs from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { AppError, isAppError } from "../../domain/core.ts";
import { flushName, flushOutput, writeOutput } from "../kit/output-file.ts";

/** These name an open descriptor, whose owner would not see a new file. */
const DESCRIPTOR = /^\/dev\/(std(out|err)$|fd\/)|^\/proc\//;
/** A file that is mounted, or in a folder that is not the user's, cannot be replaced. */
const IS_FIXED = ["EBUSY", "EXDEV", "EACCES", "EPERM"];
/** The file may be another user's, and its file system may lack owners or modes. */
const IS_UNSUPPORTED = ["EPERM", "ENOTSUP", "EINVAL"];

interface Attributes {
  readonly mode: number;
  /** By default an existing file keeps its owner. */
  readonly owner?: Pick<Stats, "uid" | "gid"> | undefined;
}

const hasCode = (error: unknown, codes: readonly string[]): boolean =>
  codes.includes((error as NodeJS.ErrnoException).code ?? "");

const ignore = (codes: readonly string[]) => (error: unknown) => {
  if (!hasCode(error, codes)) throw error;
  return undefined;
};

/** Also follows a link to what does not exist yet. The caller rules out a circle. */
export async function followLocalLinks(path: string): Promise<string> {
  const target = await fs.readlink(path).catch(ignore(["EINVAL", "ENOENT"]));
  if (target === undefined) return path;
  return followLocalLinks(resolve(await fs.realpath(dirname(path)), target));
}

/** Writes what lies beyond the old end first, so that a full disk leaves the file as it was. */
async function copyInto(source: string, path: string, old: Stats, mode: number): Promise<void> {
  const copyFrom = (start: number, end?: number) =>
    pipeline(
      createReadStream(source, { start, end }),
      createWriteStream(path, { flags: "r+", start }),
    );
  // Before the content, which may be a secret.
  await fs.chmod(path, mode).catch(ignore(IS_UNSUPPORTED));
  await copyFrom(old.size).catch(async (error: unknown) => {
    await fs.truncate(path, old.size);
    await fs.chmod(path, old.mode).catch(ignore(IS_UNSUPPORTED));
    throw error;
  });
  if (old.size > 0) await copyFrom(0, old.size - 1);
  await fs.truncate(path, (await fs.stat(source)).size);
  await flushOutput(path);
}

async function replace(content: Readable, path: string, wanted: Attributes): Promise<void> {
  const old = await fs.lstat(path).catch(ignore(["ENOENT"]));
  if (old?.isDirectory())
    throw new AppError("invalid_request", `a file cannot be copied to the folder ${path}`);
  const isFile = old?.isFile() === true;
  const { mode, owner = isFile ? old : undefined } = wanted;
  const isBeside =
    !isFile ||
    (await fs.access(dirname(path), constants.W_OK).then(
      () => true,
      () => false,
    ));
  const whole = join(isBeside ? dirname(path) : tmpdir(), `templatecenter-${randomUUID()}.part`);
  try {
    await writeOutput(whole, async (output) => {
      await fs.writeFile(output, content);
      if (!isBeside) return;
      if (owner) await output.chown(owner.uid, owner.gid).catch(ignore(IS_UNSUPPORTED));
      await output.chmod(mode).catch(ignore(IS_UNSUPPORTED));
    });
    await fs.rename(whole, path).then(
      () => flushName(path),
      (error: unknown) => {
        if (!isFile || !hasCode(error, IS_FIXED)) throw error;
        return copyInto(whole, path, old, mode);
      },
    );
  } catch (error) {
    if (!isAppError(error)) throw error;
    // The user does not know the temporary name.
    throw new AppError(
      error.code,
      error.message.replace(whole, () => path),
      { cause: error.cause, meta: error.meta },
    );
  } finally {
    await fs.rm(whole, { force: true });
  }
}

/**
 * @param target.name the file's name if the path is a folder. A link with that name is replaced, as
 *   in docker, because an earlier copy may have brought it. A path that the user gave is followed.
 */
export async function saveFile(
  content: Readable,
  { path, name }: { readonly path: string; readonly name?: string | undefined },
  wanted: Attributes,
): Promise<void> {
  // Reading the content throws this error, if it comes while the file is being created.
  content.on("error", () => undefined);
  try {
    if (name !== undefined) return await replace(content, join(path, name), wanted);
    // Also fails for a circle of links.
    const found = await fs.stat(path).catch(ignore(["ENOENT"]));
    if (found?.isFile() === false || DESCRIPTOR.test(path))
      await pipeline(content, createWriteStream(path));
    else await replace(content, await followLocalLinks(path), wanted);
  } finally {
    content.destroy();
  }
}

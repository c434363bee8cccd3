/** A private temporary folder for the files of one request. */
import { chmod, mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { errorText } from "../../domain/index.ts";
import type { Engine } from "./engine.ts";

/** Follows no links. Paths are bytes, because names need not be UTF-8. */
async function makeFoldersWritable(dir: Buffer): Promise<void> {
  await chmod(dir, 0o700);
  for (const entry of await readdir(dir, { withFileTypes: true, encoding: "buffer" })) {
    if (entry.isDirectory())
      await makeFoldersWritable(Buffer.concat([dir, Buffer.from("/"), entry.name]));
  }
}

async function removeFolder(dir: string): Promise<void> {
  // Only root can empty a folder with a mode such as 0555, which a build's context may have.
  await makeFoldersWritable(Buffer.from(dir));
  await rm(dir, { recursive: true, force: true });
}

export async function withScratchFolder(
  { io }: Engine,
  work: (dir: string) => Promise<void>,
): Promise<void> {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-docker-"));
  const warn = (error: unknown) => io.err(`warning: cannot remove ${dir}: ${errorText(error)}\n`);
  await work(dir).finally(() => removeFolder(dir).catch(warn));
}

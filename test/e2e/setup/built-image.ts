/** A small image, and the file and manifest that `image build` has produced from it. */
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { runCli } from "../../support/daemon.ts";
import { ImageFiles, type Built } from "../image-files.ts";

export let files: ImageFiles;
export let dir: string;
export let main: string;
export let image: string;
/** A valid file, built once for all tests. */
export let plain: Built;

/** Registers this setup's hooks in the calling test file. */
export function useBuiltImage(): void {
  beforeAll(async () => {
    files = await ImageFiles.make();
    ({ dir, main, image } = files);
    plain = await files.build("plain.ext4", ["--manifest", join(dir, "plain.chunks")]);
  });
  afterAll(() => files.remove());
}

export const verify = (...args: string[]) =>
  runCli(main, ["image", "verify", join(dir, "plain.ext4"), ...args]);
export const manifest = () => join(dir, "plain.chunks");

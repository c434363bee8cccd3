/** Resolves images of a fake registry, for tests of registries, logins and certificates. */
import { chmod, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { RegistryCredentials } from "../../src/domain/index.ts";
import { createImageSource, type SourceOptions } from "../../src/images/source/source.ts";
import { fakeClock, recordingLog, steadyRandom } from "./source-ports.ts";

export class Pulls {
  readonly dir: string;
  readonly clock = fakeClock();
  readonly log = recordingLog();

  private constructor(dir: string) {
    this.dir = dir;
  }

  static async make(): Promise<Pulls> {
    return new Pulls(await mkdtemp(join(tmpdir(), "tc-pulls-")));
  }

  /** Writes a file below the folder and returns its path. Objects are written as JSON. */
  async file(name: string, content: string | Uint8Array | object, mode = 0o600): Promise<string> {
    const path = join(this.dir, name);
    await mkdir(dirname(path), { recursive: true });
    const isBytes = typeof content === "string" || content instanceof Uint8Array;
    await writeFile(path, isBytes ? content : JSON.stringify(content));
    await chmod(path, mode);
    return path;
  }

  /** @returns the digest of the image */
  async pull(
    reference: string,
    options: SourceOptions = {},
    credentials?: RegistryCredentials,
    listedBy?: string,
  ): Promise<string> {
    const { clock, log, dir } = this;
    const source = createImageSource({ clock, random: steadyRandom, log, options });
    const image = await source.resolve(reference, {
      platform: { os: "linux", architecture: "amd64" },
      scratchDir: join(dir, "scratch"),
      ...(credentials === undefined ? {} : { credentials }),
      ...(listedBy === undefined ? {} : { listedBy }),
    });
    const parts: Uint8Array[] = [];
    for (const index of image.layers.keys()) {
      for await (const bytes of image.openLayer(index)) parts.push(bytes);
    }
    await image.close();
    return image.digest;
  }

  async remove(): Promise<void> {
    await rm(this.dir, { recursive: true, force: true });
  }
}

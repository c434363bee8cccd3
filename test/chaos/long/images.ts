/** Pushes ever new images to a real registry: busybox, and a layer of data that no other image has. */
import { hash, randomBytes } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { makeBaseLayer } from "../../support/base-images.ts";
import { assembleOciLayout } from "../../support/oci-image.ts";
import type { DockerRegistry } from "../../support/registry.ts";

/** Enough to fill the hosts' disks within the first third of the run. */
const DATA_MIB = 32;
const MIB = 1024 ** 2;

export interface Image {
  readonly reference: string;
  /** A script that reads the end of the image's data, and fails unless it has the right bytes. */
  readonly check: string;
}

export class Images {
  readonly pushed: Image[] = [];
  readonly #registry: DockerRegistry;
  readonly #dir: string;
  readonly #base: Buffer;
  #count = 0;

  constructor(registry: DockerRegistry, dir: string) {
    this.#registry = registry;
    this.#dir = dir;
    this.#base = makeBaseLayer(join(dir, "base-tree"));
  }

  async push(dataMib = DATA_MIB): Promise<Image> {
    // Retention would delete older tags of one repository before they fill the disks.
    const name = `app-${++this.#count}:latest`;
    const layout = join(this.#dir, `image-${this.#count}`);
    const content = randomBytes(dataMib * MIB);
    await assembleOciLayout(layout, {
      tag: "new",
      config: { Cmd: ["sleep", "86400"], Env: ["PATH=/usr/bin:/bin"] },
      layers: [
        { tar: this.#base, compression: "none" },
        { entries: [{ path: "payload", type: "file", content }], compression: "none" },
      ],
    });
    await this.#registry.push(`oci:${layout}:new`, name, ["--preserve-digests"]);
    await rm(layout, { recursive: true });
    const checksum = hash("md5", content.subarray(-MIB));
    const image = {
      reference: `${this.#registry.host}/${name}`,
      check: `dd if=/payload bs=1M skip=${dataMib - 1} 2>/dev/null | md5sum | grep -q ${checksum}`,
    };
    this.pushed.push(image);
    return image;
  }
}

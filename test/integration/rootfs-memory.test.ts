import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import { compileSource } from "../support/compile.ts";
import { createImage } from "../support/resolved-image.ts";
import { realClock } from "../support/real-clock.ts";
import { tarHeader } from "../support/tar-builder.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-rootfs-"));
const output = join(dir, "out.ext4");
const compiled = await compileSource("images/rootfs-thread.ts");
const threaded = createRootfsBuilder({ clock: realClock, threadEntry: compiled.entry });

afterAll(async () => {
  rmSync(dir, { recursive: true, force: true });
  await compiled.remove();
});

describe("the root filesystem builder", () => {
  it("keeps its memory constant for a layer of more than 2 GB", async () => {
    const piece = Buffer.alloc(1 << 20, "incompressible it is not, but never stored ");
    const sizeBytes = 2200 * piece.length;
    async function* endless(): AsyncGenerator<Uint8Array> {
      yield tarHeader({ name: "big", size: sizeBytes });
      for (let at = 0; at < sizeBytes; at += piece.length) yield piece;
      yield Buffer.alloc(1024);
    }
    const before = process.memoryUsage().rss;
    let peak = 0;
    const watch = setInterval(() => {
      peak = Math.max(peak, process.memoryUsage().rss);
    }, 20);
    try {
      const { image } = createImage([{ blob: endless, sizeBytes }]);
      const result = await threaded.build(image, output, { sync: false, inject: {} });
      expect(result.dataBytes).toBe(sizeBytes);
    } finally {
      clearInterval(watch);
    }
    // The test runner takes most of the 350 MB that a daemon may use. This is the build's share.
    expect(peak - before).toBeLessThan(230_000_000);
  });
});

import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { OpenImages } from "../../../../../src/daemon/control/chunks/open-images.ts";
import { createEmptyManifest, type ChunkFetcher } from "../../../../../src/domain/index.ts";
import { realClock } from "../../../../../src/system/clock.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

function createImages() {
  const counts = { loading: 0, open: 0 };
  const images = new OpenImages({
    clock: realClock,
    openFetcher() {
      counts.open++;
      return { close: () => counts.open-- } as unknown as ChunkFetcher;
    },
  });
  const use = (digest: string, loadMs: number) => {
    const load = async () => {
      counts.loading++;
      await new Promise((resolve) => setTimeout(resolve, loadMs));
      counts.loading--;
      return { artifactId: digest, digest, manifest: createEmptyManifest(0) };
    };
    const inTurn = (signal: AbortSignal) => images.loadInTurn(load, signal);
    return images.use(digest, inTurn, new AbortController().signal, async () => digest);
  };
  return { counts, use };
}

it("hundreds of images that are needed at once are never all in memory", async () => {
  const { counts, use } = createImages();
  const all = Promise.all(Array.from({ length: 300 }, (_, n) => use(`image-${n}`, 200)));
  for (let step = 0; step < 200; step++) {
    await vi.advanceTimersByTimeAsync(100);
    expect(counts.loading).toBeLessThanOrEqual(4);
    expect(counts.open).toBeLessThan(64);
  }
  expect(await all).toHaveLength(300);
  expect(counts.open).toBeGreaterThan(0);
  await vi.advanceTimersByTimeAsync(30_000);
  expect(counts.open).toBe(0);
});

it("images whose holders do not respond delay another image only for a moment", async () => {
  const { use } = createImages();
  for (const n of [1, 2, 3, 4]) void use(`lost-${n}`, 60_000);
  const opened = vi.fn();
  void use("near", 10).then(opened);
  await vi.advanceTimersByTimeAsync(2_100);
  expect(opened).toHaveBeenCalled();
});

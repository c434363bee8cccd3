/** Registries with many small images, which limit or delay requests when a test says so. */
import { onTestFinished } from "vitest";
import { TestDaemon } from "../../support/daemon.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../../support/fake-registry.ts";
import { makeTar } from "../../support/oci-image.ts";

export interface ListRegistry {
  readonly server: FakeRegistry;
  readonly images: string[];
  /** Reports whether a request is for a layer, which only a job downloads. */
  readonly isLayer: (path: string) => boolean;
  /** Responds with 429 to the matching requests from now on. Returns their live count. */
  limit(matches: (path: string) => boolean, retryAfter?: string): { refused: number };
  lift(): void;
}

export async function startListRegistry(count: number): Promise<ListRegistry> {
  const server = await startFakeRegistry();
  onTestFinished(() => server.stop());
  const layers = new Set<string>();
  const images: string[] = [];
  for (let index = 0; index < count; index++) {
    const content = `${server.host} ${index}`;
    const layer = await makeTar([{ path: "task", type: "file", content }]);
    for (const digest of putImage(server, [layer], { tag: `t${index}` }).layers) layers.add(digest);
    images.push(`${server.host}/tasks:t${index}`);
  }
  return {
    server,
    images,
    isLayer: (path) => layers.has(path.replace(/.*\//, "")),
    limit(matches, retryAfter) {
      const counts = { refused: 0 };
      server.misbehave = (_request, response, path) => {
        if (!matches(path)) return false;
        counts.refused++;
        response
          .writeHead(429, retryAfter === undefined ? {} : { "retry-after": retryAfter })
          .end();
        return true;
      };
      return counts;
    },
    lift: () => void (server.misbehave = () => false),
  };
}

export async function startDaemon(...flags: string[]): Promise<TestDaemon> {
  const listen = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const daemon = await TestDaemon.make("rootfs", [...listen, ...flags]);
  onTestFinished(() => daemon.remove());
  await daemon.start();
  return daemon;
}

/** Caches that fetch a whole blob before they respond, and begin again with each request. */
import { tmpdir } from "node:os";
import { buffer } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { createImageSource } from "../../../src/images/source/source.ts";
import { parseRegistryMirror } from "../../../src/domain/index.ts";
import { putImage, reply, startFakeRegistry } from "../../support/fake-registry.ts";
import { fakeClock, recordingLog, steadyRandom } from "../../support/source-ports.ts";
import { scaled } from "../../support/time-scale.ts";

const HEAD_MS = scaled(100);

async function startServer() {
  const server = await startFakeRegistry();
  onTestFinished(() => server.stop());
  return server;
}

function resolve(host: string, mirrors: string[] = []) {
  const options = { timeouts: { headersMs: HEAD_MS }, mirrors: mirrors.map(parseRegistryMirror) };
  const source = createImageSource({
    clock: fakeClock(),
    random: steadyRandom,
    log: recordingLog(),
    options,
  });
  const platform = { os: "linux", architecture: "amd64" } as const;
  return source.resolve(`http://${host}/app`, { platform, scratchDir: tmpdir() });
}

it.each(["registry", "mirror"])(
  "a %s gets more time for a layer with each attempt",
  async (role) => {
    const [cache, empty] = await Promise.all([startServer(), startServer()]);
    const [digest = ""] = putImage(cache, [Buffer.from("layer")]).layers;
    cache.misbehave = (request, response, path) => {
      if (path.endsWith(digest)) setTimeout(reply, 3 * HEAD_MS, cache, request, response, path);
      return path.endsWith(digest);
    };
    const image = await (role === "mirror"
      ? resolve(empty.host, [`${empty.host}=http://${cache.host}`])
      : resolve(cache.host));
    onTestFinished(() => image.close());
    expect(await buffer(image.openLayer(0))).toEqual(cache.blobs.get(digest));
  },
);

it("a registry that never sends a manifest is given up after three attempts", async () => {
  const silent = await startServer();
  silent.misbehave = () => true;
  await expect(resolve(silent.host)).rejects.toThrow(`no answer within ${4 * HEAD_MS} ms`);
});

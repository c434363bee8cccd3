/** Converts images of which mirrors send damaged parts. */
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { createRootfsBuilder } from "../../../src/images/rootfs-builder.ts";
import { createImageSource } from "../../../src/images/source/source.ts";
import { parseRegistryMirror } from "../../../src/domain/index.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../../support/fake-registry.ts";
import { randomLayer } from "../../support/image-family.ts";
import { Pulls } from "../../support/pulls.ts";
import { steadyRandom } from "../../support/source-ports.ts";

/** The large layer is unpacked before its digest is known, and the last one is fetched in advance. */
const LAYERS = [randomLayer(1_000), randomLayer(1_500_000), randomLayer(1_000)];
let [registry, first, second]: FakeRegistry[] = [];
let pulls: Pulls;
let image: ReturnType<typeof putImage>;

beforeEach(async () => {
  const servers = await Promise.all([1, 2, 3].map(() => startFakeRegistry()));
  [registry, first, second] = servers;
  for (const server of servers) image = putImage(server, LAYERS);
  pulls = await Pulls.make();
});
afterEach(() => Promise.all([registry!.stop(), first!.stop(), second!.stop(), pulls.remove()]));

/** @returns the digest of the file system */
async function convert(servers = [first!, second!]): Promise<string> {
  const { clock, log, dir } = pulls;
  const mirrors = servers.map(({ host }) =>
    parseRegistryMirror(`${registry!.host}=http://${host}`),
  );
  const source = createImageSource({ clock, log, random: steadyRandom, options: { mirrors } });
  const platform = { os: "linux", architecture: "amd64" } as const;
  const found = await source.resolve(`http://${registry!.host}/a/b`, { platform, scratchDir: dir });
  const path = join(dir, `${servers.length}.ext4`);
  const { digest } = await createRootfsBuilder({ clock, threadEntry: null })
    .build(found, path, { sync: false, freeBytes: 1 << 20 })
    .finally(() => found.close());
  return digest;
}

let intact: Promise<string> | undefined;
const convertIntact = () => (intact ??= convert([]));

function flip(bytes: Buffer, at: number): Buffer {
  const copy = Buffer.from(bytes);
  copy[at]! ^= 0xff;
  return copy;
}

/** Sends the blob without a length, so that only its bytes show the damage. */
const sending =
  (findDigest: () => string, change: (blob: Buffer) => Buffer) => (server: FakeRegistry) => {
    server.misbehave = (_request, response, path) =>
      path.endsWith(findDigest()) &&
      !!response.writeHead(200).end(change(server.blobs.get(findDigest())!));
  };
const layer = (index: number) => () => image.layers[index]!;
const config = () => String(JSON.parse(image.manifest.toString()).config.digest);

const DAMAGE = Object.entries<(server: FakeRegistry) => void>({
  "a wrong byte in a small layer": sending(layer(2), (blob) => flip(blob, 600)),
  "a wrong byte in a file of a large layer": sending(layer(1), (blob) => flip(blob, 900_000)),
  "a wrong byte in an archive's header": sending(layer(1), (blob) => flip(blob, 20)),
  "a layer of zeros": sending(layer(1), (blob) => Buffer.alloc(blob.length)),
  "a layer that is cut": sending(layer(1), (blob) => blob.subarray(0, 700_000)),
  "a layer that is damaged and cut": sending(layer(1), (blob) =>
    flip(blob, 5_000).subarray(0, 700_000),
  ),
  "a layer that is too long": sending(layer(1), (blob) => Buffer.concat([blob, blob])),
  "a wrong byte in the configuration": sending(config, (blob) => flip(blob, 20)),
  "a manifest that is cut": ({ manifests }) => {
    const { bytes, type } = manifests.get("latest")!;
    manifests.set("latest", { bytes: bytes.subarray(0, 100), type });
  },
});

const listBlamed = () => [...new Set(pulls.log.lines.join().match(/(?<="mirror":")[^"]+/g))];

it.each(DAMAGE)("after %s, the next mirror is used", async (_name, damage) => {
  damage(first!);
  const converted = await convert();
  expect(registry!.seen).toEqual([]);
  expect(listBlamed()).toEqual([first!.host]);
  expect(converted).toBe(await convertIntact());
});

it.each(DAMAGE)("after %s at all mirrors, the registry is used", async (_name, damage) => {
  for (const mirror of [first!, second!]) damage(mirror);
  const converted = await convert();
  expect(listBlamed()).toEqual([first!.host, second!.host]);
  expect(converted).toBe(await convertIntact());
});

it("fails after one attempt at each server if the registry's layer is damaged too", async () => {
  const servers = [first!, second!, registry!];
  servers.forEach(sending(layer(0), (blob) => flip(blob, 600)));
  await expect(convert()).rejects.toMatchObject({ code: "image_digest_mismatch" });
  for (const { seen } of servers)
    expect(seen.filter(({ path }) => path.endsWith(image.layers[0]!))).toHaveLength(1);
});

/** A daemon converts, in its threads, an image of which a mirror sends a damaged layer. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { ImageFamily, awaitArtifact, convert, randomLayer } from "../support/image-family.ts";

let family: ImageFamily;
let mirror: FakeRegistry;
let daemon: TestDaemon;

beforeAll(async () => {
  [family, mirror] = [new ImageFamily(await startFakeRegistry()), await startFakeRegistry()];
  const env = { TEMPLATECENTER_REGISTRY_MIRRORS: `${family.registry.host}=http://${mirror.host}` };
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"], { env });
  await daemon.start();
});
afterAll(() => Promise.all([daemon.remove(), family.registry.stop(), mirror.stop()]));

it("continues from stored layers, takes the rest from the registry, and keeps it intact", async () => {
  const [base, small, large] = [randomLayer(), randomLayer(), randomLayer(5_000_000)];
  await convert(daemon, family.add([base, randomLayer()]));
  const request = family.add([base, small, large]);
  const { layers } = putImage(mirror, [base, small, large], { tag: "v2" });
  mirror.blobs.get(layers[2]!)![4_000_000]! ^= 0xff;
  const job = await daemon.submit(request);
  const artifact = await awaitArtifact(daemon, job);
  expect((await daemon.log(job.job_id)).join("\n")).toContain(`without the mirror ${mirror.host}`);
  await daemon.says("a registry mirror has sent a damaged layer");
  expect([base, large].map((layer) => family.countRequests(layer))).toEqual([1, 1]);

  const clean = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  try {
    await clean.start();
    expect((await convert(clean, request))["digest"]).toEqual(String(artifact["digest"]));
    const larger = family.add([base, small, large, randomLayer()]);
    const onStored = await convert(daemon, larger);
    expect(family.countRequests(large)).toBe(2);
    expect((await convert(clean, larger))["digest"]).toEqual(String(onStored["digest"]));
  } finally {
    await clean.remove();
  }
});

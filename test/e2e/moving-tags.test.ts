/** What a name and a digest mean while a registry's tag moves. No guest is needed for that. */
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { mkdtempSync, rmSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { makeKeys, signatureImage } from "../support/cosign.ts";
import { waitFor } from "../support/daemon.ts";
import { sha256Digest } from "../support/oci-image.ts";
import { startDaemon } from "./setup/listed-images.ts";
import { beginPull, openRegistry, pull, readMeaning, request } from "./setup/moving-tags.ts";

it("a name means what was pulled last, and never falls back to a withdrawn version", async () => {
  const [daemon, { stable, move, digest, images }] = await Promise.all([
    startDaemon(),
    openRegistry(),
  ]);
  // Both names then share an artifact.
  const other = await pull(daemon, images[0]!);
  const ids: string[] = [];
  for (const version of [0, 1, 0]) {
    move(version);
    ids.push(await pull(daemon, stable));
    expect(await readMeaning(daemon, stable)).toBe(digest(version));
  }
  expect(ids[2]).toBe(ids[0]);
  const { stdout } = await daemon.cli(["images", "--format", "{{.ID}} {{.Image}}"]);
  expect(stdout.trim().split("\n")).toEqual([
    `${ids[1]} ${stable.replace("stable", "<none>")}`,
    `${ids[0]} ${stable}`,
    `${other} ${images[0]}`,
  ]);
  expect((await daemon.cli(["tpl", "info", stable])).stdout).toContain(ids[0]);
  expect(await daemon.items("/v1/tags")).toEqual([]);

  const small = await pull(daemon, stable, { writable_layer_size: "64Mi" });
  expect(await request(daemon, stable, {})).toMatchObject({ template_id: ids[0] });
  await daemon.request("DELETE", `/v1/templates/${small}`);
  expect(await readMeaning(daemon, stable)).toBe(digest(0));
  await daemon.request("DELETE", `/v1/templates/${ids[0]}`);
  expect(await readMeaning(daemon, stable)).toBeUndefined();
  expect(await readMeaning(daemon, stable.replace(":stable", `@${digest(1)}`))).toBe(digest(1));
});

it.each([[[1, 0]], [[1, 2]], [[1, 0, 1]], [[1, 2, 1]]])(
  "after pulls of the versions %j, of which 1 ends last, the last request counts",
  async (versions) => {
    const [daemon, registry] = await Promise.all([startDaemon(), openRegistry()]);
    const { stable, move, digest } = registry;
    move(0);
    await pull(daemon, stable);
    const slow = registry.hold(1);
    const ends = [];
    for (const version of versions) {
      move(version);
      const end = await beginPull(daemon, stable);
      if (version === 1) ends.push(end);
      else await end();
    }
    expect(await readMeaning(daemon, stable)).toBe(digest(versions[1]!));
    slow.release();
    for (const end of ends) await end();
    expect(await readMeaning(daemon, stable)).toBe(digest(versions.at(-1)!));
  },
);

it("a queued pull converts the signed image that it has found, although the tag moves to an unsigned one", async () => {
  const registry = await openRegistry();
  const { server, stable, move, digest, images } = registry;
  const [key, dir] = [makeKeys(), mkdtempSync(join(tmpdir(), "tc-key-"))];
  onTestFinished(() => rmSync(dir, { recursive: true }));
  await writeFile(join(dir, "key.pub"), key.publicKey);
  for (const version of [0, 2]) {
    const { manifest, blobs } = signatureImage(digest(version), [key]);
    for (const blob of blobs) server.blobs.set(sha256Digest(blob), blob);
    const type = "application/vnd.oci.image.manifest.v1+json";
    server.manifests.set(`${digest(version).replace(":", "-")}.sig`, { bytes: manifest, type });
  }
  const config = join(dir, "config.toml");
  await writeFile(config, `image_keys = ["*=${dir}/key.pub"]\n`);
  const daemon = await startDaemon("--concurrent-builds", "1", "--config", config);
  const slow = registry.hold(2);
  await beginPull(daemon, images[2]!);
  await slow.awaitRequest();
  move(0);
  const end = await beginPull(daemon, stable);
  move(1);
  slow.release();
  await end();
  expect(await request(daemon, stable, { pull: "always" })).toMatchObject({
    code: "image_unsigned",
  });
  for (const name of [stable, stable.replace(":stable", `@${digest(0)}`)])
    expect(await readMeaning(daemon, name)).toBe(digest(0));
});

it("a cluster downloads each manifest once, whichever node converts the image", async () => {
  const [a, b] = await Promise.all([startDaemon("--node-id", "a"), startDaemon("--node-id", "b")]);
  const { body } = await a.request("POST", "/v1/cluster/join-tokens", {});
  await b.request("POST", "/v1/cluster/join", { token: body["token"] });
  await waitFor(
    "two nodes",
    async () => (await a.items("/v1/nodes")).filter((node) => node["healthy"]).length === 2,
  );
  const { server, images } = await openRegistry(30);
  let downloads = 0;
  server.misbehave = ({ method }, _response, path) => {
    if (method === "GET" && path.includes("/manifests/")) downloads++;
    return false;
  };
  let pulls = 0;
  // A template's random id decides which node converts its image.
  while (!(await a.items("/v1/jobs")).some((job) => job["worked_by"] === "b"))
    await pull(a, images[pulls++]!);
  expect(downloads).toBe(pulls);
});

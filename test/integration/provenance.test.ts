/** Where artifacts come from: signatures by real keys of nodes, and every way to forge one. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { createProvenances } from "../../src/daemon/control/artifacts/provenance.ts";
import {
  artifactRecordSchema,
  bundleManifestSchema,
  portableArtifact,
  takeProvenance,
  type ArtifactRecord,
  type Provenance,
} from "../../src/domain/index.ts";
import { openSigner, type Signer } from "../../src/gossip/index.ts";
import { aManifest } from "../support/bundle.ts";
import { PeerWorld } from "../support/p2p.ts";
import { manualClock, recordedLog } from "../support/storage.ts";

const DIGEST = `sha256:${"a".repeat(64)}`;
const IMAGE = `sha256:${"1".repeat(64)}`;
const world = new PeerWorld();
let signer: Signer;
let refused: number;
let members: readonly string[];
let artifact: ArtifactRecord & { provenance: Provenance };

const makeSigner = async () =>
  openSigner({ dataDir: await world.folder(), nodeId: "n1", hostMark: "here" });
const provenancesFor = (own: Signer) =>
  createProvenances({
    nodeId: "n1",
    version: "1.2.3",
    signer: async () => own,
    members: {
      config: () => {
        const known = members.map((peer_id, index) => [`n${index}`, { peer_id }]);
        return { members: Object.fromEntries(known) as never } as never;
      },
    },
    clock: manualClock(Date.parse("2026-01-01T00:00:00.000Z")),
    log: recordedLog(),
    onRefused: () => refused++,
  });

beforeEach(async () => {
  refused = 0;
  members = [];
  signer = await makeSigner();
  const provenance = await provenancesFor(signer).sign({
    image_ref: "docker.io/library/debian:12",
    image_digest: IMAGE,
    artifact_digest: DIGEST,
    options: { platform: "linux/amd64", writable_layer_size: "1Gi" },
  });
  const { artifact: part } = aManifest({
    digest: DIGEST,
    manifest: { sizeBytes: 1, chunkSizeBytes: 65_536, hashes: new Uint8Array(32) },
  });
  if (provenance === undefined) throw new Error("not signed");
  artifact = {
    ...artifactRecordSchema.parse({
      ...part,
      digest: DIGEST,
      source_image_digest: IMAGE,
      status: "READY",
      last_error: "",
      gc_deadline: 0,
      download_token: "",
      updated_at: part.created_at,
      image_config: {
        architecture: "amd64",
        os: "linux",
        entrypoint: [],
        cmd: [],
        env: [],
        working_dir: "",
        user: "",
        exposed_ports: [],
        labels: {},
      },
    }),
    provenance,
  };
});
afterEach(() => world.end());

test("names builder, node, time and options, and reports who signed it", async () => {
  expect(artifact.provenance).toMatchObject({
    builder: "templatecenter 1.2.3",
    node_id: "n1",
    built_at: "2026-01-01T00:00:00.000Z",
    options: { platform: "linux/amd64" },
    key: signer.key,
  });
  const own = provenancesFor(signer);
  expect(await own.getStatus(artifact)).toBe("member");
  expect(await provenancesFor(await makeSigner()).getStatus(artifact)).toBe("foreign");
  members = [signer.key];
  expect(await provenancesFor(await makeSigner()).getStatus(artifact)).toBe("member");
  const { provenance: _none, ...earlier } = artifact;
  expect(await own.getStatus(earlier)).toBe("unknown");
  await own.assertValid(earlier);
  // A release to come may add fields, which are signed too.
  await own.assertValid(artifactRecordSchema.parse(JSON.parse(JSON.stringify(artifact))));
  expect(refused).toBe(0);
});

test("every forgery is refused and counted", async () => {
  const own = provenancesFor(signer);
  const other = await makeSigner();
  const changed = (change: Partial<Provenance> & Record<string, unknown>) => ({
    ...artifact,
    provenance: { ...artifact.provenance, ...change },
  });
  const forged: readonly (readonly [ArtifactRecord, string])[] = [
    [changed({ image_ref: "docker.io/library/debian:13" }), "its signature"],
    [changed({ node_id: "n2" }), "its signature"],
    [changed({ options: {} }), "its signature"],
    [changed({ added: "later" }), "its signature"],
    [changed({ key: other.key }), "its signature"],
    [changed({ key: "nobody" }), "its signature"],
    [changed({ signature: "" }), "its signature"],
    [{ ...artifact, digest: IMAGE }, "it is about sha256:a"],
    [{ ...artifact, source_image_digest: DIGEST }, "it names image sha256:1"],
  ];
  for (const [one, why] of forged) {
    await expect(own.assertValid(one)).rejects.toMatchObject({
      code: "provenance_invalid",
      message: expect.stringContaining(why),
    });
    expect(await own.getStatus(one)).toBe("invalid");
  }
  expect(refused).toBe(forged.length);
});

test("travels in a bundle that earlier releases can read as well", () => {
  const part = JSON.parse(JSON.stringify(portableArtifact(artifact))) as typeof artifact;
  // Earlier releases refuse any other new field.
  expect(Object.keys(part)).not.toContain("provenance");
  const read = bundleManifestSchema.shape.artifact.parse(part);
  const taken = takeProvenance(read);
  expect(taken.provenance).toEqual(artifact.provenance);
  expect(taken.image_config).toEqual(artifact.image_config);
  const spoilt = { ...read.image_config, provenance: { key: 7 } } as never;
  expect(() => takeProvenance({ ...read, image_config: spoilt })).toThrow("is malformed");
});

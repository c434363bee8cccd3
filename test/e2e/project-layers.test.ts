/** Shared layers in projects: they stay private, count once, and are not loaded twice. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import type { QuotaStatus, SwarmView } from "../../src/domain/index.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { DockerUser } from "../support/docker.ts";
import { startFakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon, startMember } from "../support/guest-daemon.ts";
import { ImageFamily, randomLayer, toBlob } from "../support/image-family.ts";
import { sha256Digest } from "../support/oci-image.ts";
import { measurePacks } from "../support/packs.ts";
import { Customer } from "../support/projects.ts";
import { TarBuilder } from "../support/tar-builder.ts";

const BASE_BYTES = 4_000_000;
const user = new DockerUser();
let daemon: TestDaemon;
let operator: Customer;
let family: ImageFamily;

beforeAll(async () => {
  family = new ImageFamily(await startFakeRegistry());
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
  operator = await Customer.operator(daemon);
});

afterAll(async () => {
  await user.close();
  await daemon.remove();
  await family.registry.stop();
});

async function addProject(name: string, settings: Row = {}, admin = operator): Promise<Customer> {
  const private_addresses = [family.registry.host];
  await admin.json("POST", "/v1/projects", { name, private_addresses, ...settings });
  return admin.issue({ role: "write", project: name });
}

const pull = (customer: Customer, layers: readonly Buffer[]) =>
  customer.job("/v1/templates/from-image", family.add(layers));
const READY = { status: "READY" };

it("gives no project a layer of another project or of the operator for its digest", async () => {
  const [owner, other] = [await addProject("owner"), await addProject("other")];
  for (const first of [owner, operator]) {
    const base = randomLayer();
    expect(await pull(first, [base, randomLayer()])).toMatchObject(READY);
    const request = family.add([base, randomLayer()]);
    // The registry now has manifests that name the layer, but not the layer.
    family.registry.blobs.delete(sha256Digest(toBlob(base)));
    expect(await other.job("/v1/templates/from-image", request)).toMatchObject({
      status: "FAILED",
      error_code: "image_not_found",
    });
    expect(await first.job("/v1/templates/from-image", request)).toMatchObject(READY);
  }
});

it("counts a common base once, also for simultaneous pulls and after a deletion", async () => {
  const customer = await addProject("limited", { max_disk_bytes: 1.5 * BASE_BYTES });
  const used = async () =>
    ((await customer.json("GET", "/v1/projects/limited/quota")) as QuotaStatus).disk.templates;
  const base = randomLayer(BASE_BYTES);
  const jobs = await Promise.all([1, 2, 3].map(() => pull(customer, [base, randomLayer(500_000)])));
  expect(jobs).toMatchObject([READY, READY, READY]);
  // Each image also has about 1 kB of inodes.
  expect(await used()).toBeCloseTo(BASE_BYTES + 1_500_000, -4);
  expect(await pull(customer, [base, randomLayer(600_000)])).toMatchObject({
    error_code: "quota_exceeded",
  });
  for (const { template_id } of jobs.slice(0, 2)) {
    await customer.json("DELETE", `/v1/templates/${String(template_id)}`);
  }
  expect(await used()).toBeCloseTo(BASE_BYTES + 500_000, -4);
});

/** Loads an archive as `docker save` writes it. @returns the bytes that were uploaded */
async function load(name: string, layers: readonly Buffer[]): Promise<number> {
  const rootfs = { type: "layers", diff_ids: layers.map((layer) => sha256Digest(layer)) };
  const Layers = layers.map((_, at) => `${at}/layer.tar`);
  const archive = new TarBuilder()
    .file("image.json", JSON.stringify({ architecture: "amd64", os: "linux", config: {}, rootfs }))
    .file("manifest.json", JSON.stringify([{ Config: "image.json", RepoTags: [name], Layers }]));
  for (const [at, layer] of layers.entries()) archive.file(`${at}/layer.tar`, layer);
  writeFileSync(join(user.dir, "image.tar"), archive.build());
  const uploaded = async () =>
    ((await user.call("GET", "/projects/acme/quota")) as QuotaStatus).disk.uploads;
  const before = await uploaded();
  expect(await user.docker("load -i image.tar")).toBe(`Loaded image: ${name}`);
  return (await uploaded()) - before;
}

it("sends and stores only the new layers of an archive, unless the states are lost", async () => {
  await user.open(daemon);
  const chunks = join(daemon.dataDir, "artifacts/chunks");
  const base = randomLayer(BASE_BYTES);
  expect(await load("first:1", [base, randomLayer()])).toBeGreaterThan(BASE_BYTES);
  const before = measurePacks(chunks);
  expect(await load("second:1", [base, randomLayer()])).toBeLessThan(400_000);
  expect(measurePacks(chunks) - before).toBeLessThan(500_000);

  rmSync(join(chunks, "layers"), { recursive: true });
  expect(await load("third:1", [base, randomLayer()])).toBeGreaterThan(BASE_BYTES);
  await waitFor(
    "the states",
    async () => (await daemon.names("artifacts/chunks/layers")).length === 2,
  );
  const { items } = await user.call("GET", "/images");
  const sizes = (items as Row[]).map(({ size_bytes }) => size_bytes);
  expect(sizes.filter((bytes) => bytes === BASE_BYTES + 300_000)).toHaveLength(3);
});

it("hides from a project which chunks a transfer has fetched, and which it has found", async () => {
  const first = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  onTestFinished(() => first.remove());
  await first.start();
  const member = await startMember(first, "member");
  onTestFinished(() => member.remove());
  const admin = await Customer.operator(first);
  const customer = await addProject("curious", {}, admin);
  const { artifact_id } = await pull(customer, [randomLayer()]);
  const listSources = async (caller: Customer) => {
    const views = [first, member].map(async (node) => {
      const path = `/v1/artifacts/${String(artifact_id)}/swarm`;
      return (await (await caller.at(node)).items(path)) as unknown as SwarmView[];
    });
    const nodes = (await Promise.all(views)).flat().flatMap((view) => view.nodes);
    return nodes.flatMap(({ sources }) => Object.keys(sources));
  };
  await expect.poll(() => listSources(admin)).toHaveLength(1);
  expect(await listSources(customer)).toEqual([]);
});

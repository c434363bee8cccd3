/** A registry whose tag `stable` moves between numbered versions, and pulls from that registry. */
import { expect } from "vitest";
import { type TestDaemon, waitFor } from "../../support/daemon.ts";
import { reply } from "../../support/fake-registry.ts";
import { sha256Digest } from "../../support/oci-image.ts";
import { startListRegistry } from "./listed-images.ts";

export async function openRegistry(count = 3) {
  const { server, images, isLayer } = await startListRegistry(count);
  const getManifest = (version: number) => server.manifests.get(`t${version}`)!;
  return {
    server,
    images,
    stable: `${server.host}/tasks:stable`,
    digest: (version: number) => sha256Digest(getManifest(version).bytes),
    move: (version: number) => void server.manifests.set("stable", getManifest(version)),
    /** Holds back the layer of a version. */
    hold(version: number) {
      const held: (() => void)[] = [];
      server.misbehave = (request, response, path) => {
        const isHeld = isLayer(path) && getManifest(version).bytes.includes(path.slice(-64));
        if (isHeld) held.push(() => reply(server, request, response, path));
        return isHeld;
      };
      return {
        awaitRequest: () => waitFor("a request for the layer", () => held.length > 0),
        release() {
          server.misbehave = () => false;
          for (const respond of held) respond();
        },
      };
    },
  };
}

export const request = async (daemon: TestDaemon, image: string, fields: object) =>
  (await daemon.request("POST", "/v1/images/template", { image, ...fields })).body;

/** Returns a function that waits for the pull, and gives the template's id. */
export async function beginPull(daemon: TestDaemon, image: string, fields = {}) {
  const body = await request(daemon, image, { pull: "always", ...fields });
  expect(body).toHaveProperty("template_id");
  return async () => {
    if (typeof body["job_id"] === "string")
      expect(await daemon.ended(body["job_id"])).toMatchObject({ status: "READY" });
    return String(body["template_id"]);
  };
}

export const pull = async (...call: Parameters<typeof beginPull>) => (await beginPull(...call))();

/** Returns the digest of the files that `run` starts. Docker's clients must find these files too. */
export async function readMeaning(daemon: TestDaemon, image: string) {
  const readDigest = async (id: unknown) => {
    if (typeof id !== "string") return undefined;
    const { artifact_id } = await daemon.get(`/v1/templates/${id}`);
    return (await daemon.get(`/v1/artifacts/${String(artifact_id)}`))["source_image_digest"];
  };
  const digest = await readDigest((await request(daemon, image, { pull: "never" }))["template_id"]);
  const { body } = await daemon.request("GET", `/v1/images?name=${image}`);
  const { items } = body as { items?: { template_id: string }[] };
  expect(await readDigest(items?.[0]?.template_id)).toBe(digest);
  return digest;
}

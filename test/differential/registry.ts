/** A registry with three versions of `box`, whose tags the steps move. */
import { makeTar } from "../../scripts/lib/oci-layout.mjs";
import { putImage, startFakeRegistry } from "../support/fake-registry.ts";

export const VERSIONS = ["v1", "v2", "v3"] as const;

/**
 * `/move/TAG/VERSION` moves a tag, `/digest/VERSION` returns a digest, and `/reset` removes the
 * moved tags. @returns the host
 */
export async function startRegistry(boxLayer: Buffer): Promise<string> {
  const registry = await startFakeRegistry();
  const { manifests } = registry;
  const digests = new Map<string, string>();
  for (const tag of VERSIONS) {
    const own = await makeTar([{ path: "version", type: "file", content: `${tag}\n` }]);
    digests.set(tag, putImage(registry, [boxLayer, own], { tag }).digest);
  }
  const moved = new Set<string>();
  registry.misbehave = (_request, response, path) => {
    const [, action, name = "", version = ""] = path.split("/");
    if (action === "v2") return false;
    if (action === "reset") for (const tag of moved) manifests.delete(tag);
    if (action === "move") {
      moved.add(name);
      manifests.set(name, manifests.get(version)!);
    }
    response.end(action === "digest" ? digests.get(name) : "");
    return true;
  };
  return registry.host;
}

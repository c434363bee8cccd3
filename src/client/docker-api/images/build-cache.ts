/** The cached build steps, as the Engine API and BuildKit's API list and prune them. */
import type { CacheSelection, CachedStep } from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import { prune } from "../../api/prune.ts";
import { DockerError } from "../protocol/errors.ts";

export type CacheFilter = readonly [name: string, value: string];

export const STEP_TYPE = "regular";
export const describeStep = ({ node_id }: CachedStep): string => `build step on ${node_id}`;

function compileFilter([name, value]: CacheFilter): (step: CachedStep) => boolean {
  switch (name) {
    case "id":
      return ({ id }) => id.includes(value);
    case "type":
      return () => value === STEP_TYPE;
    // `docker system prune` passes its filters on, and a step has no labels.
    case "label":
      return () => false;
    case "label!":
      return () => true;
    default:
      throw new DockerError(400, `invalid filter '${name}': use until, id or type`);
  }
}

export async function listCachedSteps(client: Client, filters: readonly CacheFilter[] = []) {
  const tests = filters.map(compileFilter);
  const { items: steps } = await client.call("GET /v1/build-cache");
  return steps.filter((step) => tests.every((fits) => fits(step)));
}

export async function pruneCachedSteps(
  client: Client,
  filters: readonly CacheFilter[],
  { minFreeBytes, ...limits }: CacheSelection & { readonly minFreeBytes: number },
) {
  if (minFreeBytes > 0)
    throw new DockerError(400, "--min-free-space is not supported: use --max-used-space");
  const steps = filters.length === 0 ? undefined : await listCachedSteps(client, filters);
  return prune(client, { build_cache: { ...limits, ids: steps?.map(({ id }) => id) } });
}

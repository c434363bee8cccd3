/** Compares all fields of a container's description, apart from the accepted differences. */
import { isAcceptedField } from "./accepted.ts";
import type { Engine } from "./engine.ts";
import type { Results } from "./finding.ts";

const TIME = /^2\d{3}-\d\d-\d\dT[\d:.]+Z$/;

/** Lists `PATH: VALUE` for each value, and for each empty list or object. */
function flatten(value: unknown, path: string): string[] {
  const entries = typeof value === "object" && value !== null ? Object.entries(value) : [];
  if (entries.length > 0) return entries.flatMap(([key, part]) => flatten(part, `${path}.${key}`));
  const text = typeof value === "string" && TIME.test(value) ? "TIME" : JSON.stringify(value);
  return [`${path}: ${text}`];
}

interface Inspected {
  readonly Mounts: { Destination: string }[];
  readonly Config: { Env: string[] | null };
  readonly HostConfig: { Binds: string[] | null };
}

async function listFields(engine: Engine, name: string): Promise<Set<string>> {
  const found = await engine.get<Inspected>(`/v1.44/containers/${name}/json`);
  // These lists have no defined order.
  found.Mounts.sort((a, b) => a.Destination.localeCompare(b.Destination));
  found.Config.Env?.sort();
  found.HostConfig.Binds?.sort();
  return new Set(
    flatten(found, "").map((line) =>
      line
        .slice(1)
        .replaceAll(engine.workDir, ".")
        .replaceAll(/\b[0-9a-f]{64}\b/g, "ID")
        .replaceAll(/\b[0-9a-f]{12}\b/g, "SHORT_ID"),
    ),
  );
}

/** Returns the fields that only one engine has, so that both are blank for equal descriptions. */
export async function compareDescriptions(
  product: Engine,
  reference: Engine,
  name: string,
): Promise<Results> {
  const [ours, theirs] = [await listFields(product, name), await listFields(reference, name)];
  const describe = (fields: Set<string>) =>
    [...fields].filter((field) => !isAcceptedField(field)).join("\n");
  return {
    product: describe(ours.difference(theirs)),
    reference: describe(theirs.difference(ours)),
  };
}

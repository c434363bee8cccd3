/** Creates the volumes of a start request that do not exist, as `run` does before the start. */
import { isAppError } from "../base/errors.ts";

interface Start {
  readonly volumes?: readonly { readonly name: string }[] | undefined;
  readonly node?: string | undefined;
}

interface VolumeCalls {
  get(name: string): Promise<{ readonly node_id: string }>;
  create(request: { name: string; node?: string }): Promise<{ readonly node_id: string }>;
}

/** All volumes of a sandbox must be on one node, so new volumes join the existing volumes. */
export async function createMissingVolumes({ volumes = [], node }: Start, calls: VolumeCalls) {
  let home = node;
  const missing: string[] = [];
  for (const { name } of volumes) {
    try {
      home = (await calls.get(name)).node_id;
    } catch (error) {
      if (!isAppError(error, "volume_not_found")) throw error;
      missing.push(name);
    }
  }
  for (const name of missing) {
    try {
      home = (await calls.create({ name, node: home })).node_id;
    } catch (error) {
      if (!isAppError(error, "volume_already_exists")) throw error;
    }
  }
}

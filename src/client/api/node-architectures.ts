/** Asks for the architectures that the cluster runs. */
import {
  getPreferredArchitecture,
  listArchitectures,
  listDecidingNodes,
} from "../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import type { Client } from "./client.ts";
import { listAll } from "./pages.ts";

export interface NodeArchitectures {
  /** Templates get a variant for each of these. */
  readonly preferred: readonly string[];
  /** Begins with the preferred architectures. */
  readonly all: readonly string[];
}

export const OWN_ARCHITECTURE: NodeArchitectures = {
  preferred: [HOST_ARCHITECTURE],
  all: [HOST_ARCHITECTURE],
};

export async function fetchArchitectures(client: Client): Promise<NodeArchitectures> {
  const nodes = listDecidingNodes(await listAll(client, "GET /v1/nodes"));
  if (nodes.length === 0) return OWN_ARCHITECTURE;
  return { preferred: nodes.map(getPreferredArchitecture), all: listArchitectures(nodes) };
}

/** Clients ask for the version also while the daemon is away. */
export const fetchFirstArchitecture = async (client: Client): Promise<string> =>
  (await fetchArchitectures(client).catch(() => OWN_ARCHITECTURE)).all[0] ?? HOST_ARCHITECTURE;

/** Reads the configurations of listed sandboxes, with one request for each page of each node. */
import PQueue from "p-queue";
import {
  MAX_CONFIGS_PER_REQUEST,
  type SandboxConfig,
  type SandboxInfo,
  isAppError,
} from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";

/** Keeps a request's line far below the limit of headers, also with the longest ids. */
const MAX_QUERY_CHARACTERS = 7_000;

function splitIntoPages(sandboxes: readonly SandboxInfo[]) {
  const pages: { node: string; ids: string[]; characters: number }[] = [];
  const open = new Map<string, (typeof pages)[number]>();
  for (const { node_id: node, sandbox_id: id } of sandboxes) {
    let page = open.get(node);
    const isFull =
      page?.ids.length === MAX_CONFIGS_PER_REQUEST ||
      (page?.characters ?? 0) > MAX_QUERY_CHARACTERS;
    if (page === undefined || isFull) {
      page = { node, ids: [], characters: 0 };
      open.set(node, page);
      pages.push(page);
    }
    page.ids.push(id);
    page.characters += encodeURIComponent(`${id},`).length;
  }
  return pages;
}

/**
 * A sandbox that the result lacks needs a request of its own: it has just moved or ended, or its
 * node does not respond.
 * @returns by id; undefined for a sandbox in which the caller may not work
 */
export async function readListedConfigs(
  client: Client,
  sandboxes: readonly SandboxInfo[],
): Promise<Map<string, SandboxConfig | undefined>> {
  const configs = new Map<string, SandboxConfig | undefined>();
  const pages = splitIntoPages(sandboxes.filter(({ unreachable }) => unreachable !== true));
  const tasks = pages.map(({ node, ids }) => async () => {
    try {
      const { items } = await client.call("GET /v1/nodes/{node}/sandbox-configs", {
        params: { node },
        query: { ids: ids.join() },
      });
      for (const { sandbox_id, config } of items) configs.set(sandbox_id, config);
    } catch (error) {
      if (!isAppError(error) || error.code === "daemon_unreachable") throw error;
    }
  });
  await new PQueue({ concurrency: 8 }).addAll(tasks);
  return configs;
}

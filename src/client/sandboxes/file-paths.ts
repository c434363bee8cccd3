/** Looks at paths in a sandbox. */
import { createLinkResolver, isAppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { SandboxFile } from "../api/schema.ts";

export interface SandboxPath {
  readonly id: string;
  readonly path: string;
}

export const fetchFileInfo = (client: Client, { id, path }: SandboxPath): Promise<SandboxFile> =>
  client.call("GET /v1/sandboxes/{id}/files/info", {
    params: { id },
    query: { path },
    silenceMs: 0,
  });

/** Undefined when there is no such file. */
export const findFileInfo = (client: Client, file: SandboxPath) =>
  fetchFileInfo(client, file).catch((error: unknown) => {
    if (isAppError(error, "file_not_found")) return undefined;
    throw error;
  });

/** Returns the path without symbolic links. Its file need not exist. */
export const followLinks = (client: Client, { id, path }: SandboxPath): Promise<string> =>
  createLinkResolver((part) => fetchFileInfo(client, { id, path: part }))(path);

/** As in docker, `FOLDER/.` means the folder's content. So does the root, which has no name. */
export const meansContent = (path: string): boolean => /(^|\/)\.\/*$|^\/+$/.test(path);

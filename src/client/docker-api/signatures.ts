/**
 * Signs what a container may use of this machine. The cluster stores that list, and other users of
 * the project can write there.
 */
import { createHmac, randomBytes } from "node:crypto";
import { existsSync, linkSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import type { CliIo } from "../api/io.ts";
import { toStatePath } from "../api/state-folder.ts";
import type { Container } from "./containers.ts";

function readKey(path: string): Buffer {
  if (existsSync(path)) return readFileSync(path);
  const own = `${path}.${process.pid}`;
  writeFileSync(own, randomBytes(32), { mode: 0o600, flush: true });
  try {
    // Unlike a rename, this keeps the key of a process that was faster.
    linkSync(own, path);
  } catch (error) {
    if (!existsSync(path)) throw error;
  } finally {
    rmSync(own);
  }
  return readFileSync(path);
}

export type Signer = (
  container: Pick<Container, "sandbox" | "ports" | "binds" | "shares">,
) => string;

/** A signature holds for one sandbox and one socket, also after a restart of docker-api. */
export function createSigner(io: CliIo, socketPath: string): Signer {
  let key: Buffer | undefined;
  return ({ sandbox: { sandbox_id, created_at }, ports, binds, shares }) => {
    key ??= readKey(toStatePath(io, "docker-api.key"));
    return createHmac("sha256", key)
      .update(
        JSON.stringify([hostname(), socketPath, sandbox_id, created_at, ports, binds, shares]),
      )
      .digest("hex");
  };
}

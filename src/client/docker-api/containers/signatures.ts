/**
 * Signs what a container may use of this machine. The cluster stores that list, and other users of
 * the project can write there.
 */
import { createHmac, randomBytes } from "node:crypto";
import {
  closeSync,
  existsSync,
  fsyncSync,
  linkSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { hostname } from "node:os";
import { dirname } from "node:path";
import type { SandboxInfo } from "../../../domain/index.ts";
import type { CliIo } from "../../api/io.ts";
import { toStatePath } from "../../api/state-folder.ts";
import type { ClientData } from "./client-data.ts";
import { DockerError } from "../protocol/errors.ts";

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
  // The containers that this key signs outlast a power cut of this machine.
  const folder = openSync(dirname(path), "r");
  try {
    fsyncSync(folder);
  } finally {
    closeSync(folder);
  }
  return readFileSync(path);
}

type Signed = ClientData & { readonly sandbox: SandboxInfo };

export class Signatures {
  readonly origin: { readonly host: string; readonly socket: string };
  readonly #io: CliIo;
  #key: Buffer | undefined;

  constructor(io: CliIo, socket: string, host = hostname()) {
    this.#io = io;
    this.origin = { host, socket };
  }

  #sign(parts: readonly unknown[]): string {
    this.#key ??= readKey(toStatePath(this.#io, "docker-api.key"));
    return createHmac("sha256", this.#key).update(JSON.stringify(parts)).digest("hex");
  }

  /** The signature holds for one sandbox and one socket, also after a restart of docker-api. */
  signContainer({ sandbox: { sandbox_id, created_at }, ports, binds, shares }: Signed): string {
    const { host, socket } = this.origin;
    return this.#sign([host, socket, sandbox_id, created_at, ports, binds, shares]);
  }

  signVolume(name: string, options: object): string {
    return this.#sign([this.origin.host, { volume: name, options }]);
  }

  isSignedHere(container: Signed): boolean {
    return container.signature === this.signContainer(container);
  }

  /** @throws DockerError unless this docker-api has created the container */
  assertSignedHere(container: Signed): void {
    if (this.isSignedHere(container)) return;
    const { name, sandbox_id } = container.sandbox;
    throw new DockerError(
      409,
      `the ports and binds of container ${name ?? sandbox_id} are not served here: ` +
        `${this.#describeCreator(container)}, or create the container again`,
    );
  }

  /** @throws DockerError if the container would run without its ports or binds */
  assertServable(container: Signed): void {
    const { ports, binds, sandbox } = container;
    // A fork never has those of its original.
    if (ports.length + binds.length > 0 && sandbox.forked_from === undefined)
      this.assertSignedHere(container);
  }

  #describeCreator({ origin }: Signed): string {
    const { host, socket } = this.origin;
    if (origin === undefined)
      return `run docker-api with the user, host name and socket of its creation (now ${socket} on ${host})`;
    if (origin.host !== host || origin.socket !== socket)
      return `use docker-api --socket ${origin.socket} on ${origin.host} (now ${socket} on ${host})`;
    return `they were changed, or signed with another key; restore ${toStatePath(this.#io, "docker-api.key")}`;
  }
}

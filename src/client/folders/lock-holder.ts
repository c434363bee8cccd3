/**
 * The process that holds a guest's locks on this machine (`native/guest/agent/host-locks.c`). It
 * outlives this client by a minute, so that the client's next process finds the locks in place.
 */
import { spawn } from "node:child_process";
import type { Socket } from "node:net";
import { createMessageSplitter } from "../../system/frame-splitter.ts";
import { findProgram } from "../../system/programs.ts";

const RESPONSE_BYTES = { min: 16, max: 256 };

export class LockHolder {
  readonly #socket: Socket | undefined;
  readonly #waiting: ((response: Buffer | undefined) => void)[] = [];

  constructor(isReadOnly: boolean) {
    const child = spawn(findProgram("agent"), ["--locks", isReadOnly ? "ro" : "rw"], {
      stdio: ["ignore", "ignore", "ignore", "pipe"],
      detached: true,
      cwd: "/",
      env: {},
    });
    child.on("error", () => this.disconnect()).unref();
    const reader = createMessageSplitter(RESPONSE_BYTES);
    this.#socket = (child.stdio?.[3] as Socket | undefined)
      ?.on("error", () => undefined)
      .on("data", (bytes: Buffer) => {
        for (const response of reader.read(bytes)) this.#waiting.shift()?.(Buffer.from(response));
      })
      .on("close", () => this.#waiting.splice(0).forEach((resolve) => resolve(undefined)));
  }

  get isConnected(): boolean {
    return this.#socket?.writable === true;
  }

  /** Resolves with undefined if the process has ended. */
  async send(request: Uint8Array): Promise<Buffer | undefined> {
    if (!this.isConnected) return undefined;
    this.#socket?.write(request);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  disconnect(): void {
    this.#socket?.destroy();
  }
}

/** Talks to a process of image/probe.c, which keeps its descriptors between operations. */
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { scaled } from "../support/time-scale.ts";
import { Finding } from "./finding.ts";

export class Probe {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string, undefined>;
  readonly #ended: Promise<unknown>;
  #errors = "";

  constructor(child: ChildProcessWithoutNullStreams) {
    this.#child = child;
    this.#lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    this.#ended = once(child, "close");
    child.stderr.on("data", (text) => (this.#errors += String(text)));
    child.stdin.on("error", () => undefined);
  }

  /** @throws Finding if the operation hangs, or ends the process */
  async run(operation: string): Promise<string> {
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), scaled(90_000));
    this.#child.stdin.write(`${operation}\n`);
    const { value } = await this.#lines.next();
    clearTimeout(timer);
    if (value !== undefined) return value.trim();
    await this.#ended;
    const reason = this.#child.killed ? "hangs" : `ends the probe with ${this.#child.exitCode}`;
    throw new Finding(`"${operation}" ${reason}\n${this.#errors}`);
  }

  async close(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }
}

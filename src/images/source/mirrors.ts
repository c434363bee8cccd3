/** Reads an image from the mirrors of its registry, in their order, and last from the registry. */
import {
  AppError,
  errorText,
  isAppError,
  type Log,
  type RegistryMirror,
} from "../../domain/index.ts";
import { wrongSize, type ExpectedContent } from "../../formats/oci/digest.ts";
import type { RegistryReference } from "../../formats/oci/reference.ts";
import type { RegistrySession } from "./registry.ts";
import { withoutAdvice } from "./unreachable.ts";

export interface MirroredInput {
  readonly reference: RegistryReference;
  readonly mirrors: readonly RegistryMirror[];
  readonly open: (server: RegistryReference, isMirror: boolean) => Promise<RegistrySession>;
  readonly signal: AbortSignal;
  readonly log: Log;
}

/** Serves one pull. A mirror that has failed is not used again during that pull. */
export class MirroredRegistry {
  readonly #input: MirroredInput;
  readonly #sessions = new Map<RegistryReference, Promise<RegistrySession>>();
  readonly #mirrors: RegistryReference[];
  /** The mirrors that have sent bytes of each blob, by its digest. */
  readonly #senders = new Map<string, Set<RegistryReference>>();
  /** Why each mirror was skipped. */
  readonly #failures: string[] = [];

  constructor(input: MirroredInput) {
    const { reference, mirrors } = input;
    this.#input = input;
    this.#mirrors = mirrors
      .filter(({ registry }) => registry === reference.host)
      .map(({ scheme, host, prefix }) => {
        return { ...reference, scheme, host, repository: prefix + reference.repository };
      });
  }

  /** Returns the result of the first server where `work` succeeds. @throws the registry's error */
  async read<T>(work: (session: RegistrySession) => Promise<T>): Promise<T> {
    for (;;) {
      const server = this.#server;
      try {
        return await work(await this.#open(server));
      } catch (error) {
        this.#skipMirror(server, error, this.#input.signal);
      }
    }
  }

  /** A download that fails at a mirror continues at the next server. */
  async *openBlob(
    expected: ExpectedContent,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void> {
    const senders = this.#senders.get(expected.digest) ?? new Set();
    this.#senders.set(expected.digest, senders);
    let offset = 0;
    do {
      const server = this.#server;
      try {
        const session = await this.#open(server);
        for await (const bytes of session.openBlob(expected, offset, signal)) {
          if (offset + bytes.length > expected.sizeBytes)
            throw wrongSize(expected, offset + bytes.length);
          offset += bytes.length;
          if (server !== this.#input.reference) senders.add(server);
          yield bytes;
        }
        return;
      } catch (error) {
        this.#skipMirror(server, error, signal);
      }
    } while (offset === 0 || offset < expected.sizeBytes);
  }

  /**
   * Blames a mirror for a blob that its reader has refused. All blobs must then be opened anew.
   * @returns the mirror's host; undefined if the registry itself has sent the whole blob
   */
  rejectBlob(digest: string, error: unknown): string | undefined {
    const senders = [...(this.#senders.get(digest) ?? [])];
    // Of several mirrors, one that has failed otherwise is the likelier cause.
    const mirror = senders.find((sender) => !this.#mirrors.includes(sender)) ?? senders[0];
    if (mirror === undefined) return undefined;
    this.#senders.clear();
    if (mirror === this.#server) this.#mirrors.shift();
    const fields = { mirror: mirror.host, digest, reason: errorText(error) };
    this.#input.log.warn(
      "a registry mirror has sent a damaged layer, so the next server is tried",
      fields,
    );
    return mirror.host;
  }

  async close(): Promise<void> {
    const sessions = [...this.#sessions.values()];
    await Promise.allSettled(sessions.map(async (session) => (await session).close()));
  }

  get #server(): RegistryReference {
    return this.#mirrors[0] ?? this.#input.reference;
  }

  #open(server: RegistryReference): Promise<RegistrySession> {
    const { open, reference } = this.#input;
    const session = this.#sessions.get(server) ?? open(server, server !== reference);
    this.#sessions.set(server, session);
    return session;
  }

  /** Where only a mirror can be reached, the mirror's failure is the real cause. */
  #withMirrorFailures(error: unknown): unknown {
    if (this.#failures.length === 0 || !isAppError(error, "registry_unavailable")) return error;
    const { code, message, meta, cause } = error;
    return new AppError(code, [message, ...this.#failures].join("; "), { meta, cause });
  }

  /** @throws the error if it is that of the registry itself, or if the pull has ended */
  #skipMirror(server: RegistryReference, error: unknown, signal: AbortSignal): void {
    if (signal.aborted) throw error;
    if (server === this.#input.reference) throw this.#withMirrorFailures(error);
    // A parallel download may have skipped the mirror already.
    if (server !== this.#server) return;
    this.#mirrors.shift();
    const fields = { mirror: server.host, reason: withoutAdvice(error) };
    this.#failures.push(`a mirror had failed before: ${fields.reason}`);
    this.#input.log.warn("a registry mirror has failed, so the next server is tried", fields);
  }
}

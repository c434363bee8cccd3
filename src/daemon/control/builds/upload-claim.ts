/** Claims a project's disk quota for an upload while it arrives. Its size may not be known. */
import type { Claim } from "../quotas/claims.ts";
import { uploadHolding } from "../quotas/holdings.ts";
import type { Quotas } from "../quotas/quotas.ts";

/** A claim asks all nodes, so it is renewed after this part of the received bytes. */
const STEP = { share: 1 / 8, minBytes: 1024 ** 2 } as const;

/** Even an empty upload takes a block, and another one for its record. */
export const countUploadBytes = (bytes: number): number => Math.max(bytes, 8_192);

export class UploadClaim {
  readonly #quotas: Pick<Quotas, "claim"> | undefined;
  readonly #project: string | undefined;
  readonly #id: string;
  readonly #replacedBytes: number;
  #coveredBytes: number;
  #claim: Claim | undefined;

  /** @param replacedBytes what an earlier upload of the same name counts */
  constructor(
    quotas: Pick<Quotas, "claim"> | undefined,
    project: string | undefined,
    id: string,
    replacedBytes: number,
  ) {
    this.#quotas = quotas;
    this.#project = project;
    this.#id = id;
    this.#replacedBytes = this.#coveredBytes = replacedBytes;
  }

  /** Makes the claim large enough for an upload of that size. @throws AppError quota_exceeded */
  async cover(sizeBytes: number): Promise<void> {
    const bytes = countUploadBytes(sizeBytes);
    if (bytes <= this.#coveredBytes) return;
    const holdings = [uploadHolding(this.#id, bytes - this.#replacedBytes)];
    const claim = await this.#quotas?.claim(this.#project, { holdings });
    this.release();
    [this.#claim, this.#coveredBytes] = [claim, bytes];
  }

  /** Passes the body on, and covers all of it before its end. @throws AppError quota_exceeded */
  async *follow(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    let size = 0;
    for await (const bytes of body) {
      size += bytes.length;
      const step = Math.max(STEP.minBytes, this.#coveredBytes * STEP.share);
      if (size > this.#coveredBytes + step) await this.cover(size);
      yield bytes;
    }
    await this.cover(size);
  }

  release(): void {
    this.#claim?.cancel();
  }
}

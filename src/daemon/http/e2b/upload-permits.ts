/** Lets clients upload files without a token, to addresses that nobody can guess. */
import { AppError, FairShares, type Clock, type Random } from "../../../domain/index.ts";

const PERMIT_MS = 60 * 60_000;
const MAX_PERMITS = { each: 10_000, total: 40_000 };

export class UploadPermits {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #random: Pick<Random, "bytes">;
  readonly #permits = new FairShares<string, { readonly upload: string; readonly until: number }>(
    MAX_PERMITS,
  );

  constructor(clock: Pick<Clock, "monotonic">, random: Pick<Random, "bytes">) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Returns a secret that permits one upload, for an hour. */
  give(project: string | undefined, upload: string): string {
    const secret = Buffer.from(this.#random.bytes(24)).toString("base64url");
    this.#permits.set(project, secret, { upload, until: this.#clock.monotonic() + PERMIT_MS });
    return secret;
  }

  /** Returns the upload. @throws AppError unauthorized */
  take(secret: string): string {
    const permit = this.#permits.get(secret);
    if (permit !== undefined && permit.until > this.#clock.monotonic()) return permit.upload;
    throw new AppError("unauthorized", "this address for an upload is not valid any more");
  }
}

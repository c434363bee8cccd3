/** Sends errors between threads. The structured clone would drop their classes, codes and details. */
import { AppError, DamagedFile } from "../../domain/core.ts";

/** Errors that the other thread can still send back as the same object. */
const MAX_RETURNABLE = 256;
const MAX_CAUSES = 8;

const CLASSES = { AppError, DamagedFile, Error };

export interface SentError {
  readonly id: number;
  /** The id under which the receiver has sent this error before. */
  readonly returned: number | undefined;
  readonly kind: keyof typeof CLASSES;
  readonly message: string;
  readonly stack: string | undefined;
  /** Those of its own properties that can be cloned. */
  readonly fields: Readonly<Record<string, unknown>>;
  readonly cause: SentError | undefined;
}

function listFields(error: Error): Record<string, unknown> {
  // A DOMException has these two as getters.
  const { name, code } = error as NodeJS.ErrnoException;
  const fields: Record<string, unknown> = {};
  const others = Object.entries({ name, code, cause: error.cause });
  for (const [key, value] of [...Object.entries(error), ...others]) {
    if (value === undefined || value instanceof Error) continue;
    try {
      fields[key] = typeof value === "string" ? value : structuredClone(value);
    } catch {
      // A function or a handle means nothing in another thread.
    }
  }
  return fields;
}

/** An error that comes back is the original object, so that `error === signal.reason` holds. */
export class SentErrors {
  readonly #sent = new Map<number, Error>();
  readonly #received = new WeakMap<Error, number>();
  #lastId = 0;

  encode(error: Error, depth = 0): SentError {
    const id = ++this.#lastId;
    this.#sent.set(id, error);
    this.#sent.delete(id - MAX_RETURNABLE);
    const { message, stack, cause } = error;
    const isFile = error instanceof DamagedFile;
    return {
      id,
      returned: this.#received.get(error),
      kind: error instanceof AppError ? "AppError" : isFile ? "DamagedFile" : "Error",
      message,
      stack,
      fields: listFields(error),
      cause:
        cause instanceof Error && depth < MAX_CAUSES ? this.encode(cause, depth + 1) : undefined,
    };
  }

  decode({ id, returned, kind, message, stack, fields, cause }: SentError): Error {
    const original = returned === undefined ? undefined : this.#sent.get(returned);
    if (original !== undefined) return original;
    const { name, cause: plainCause, ...own } = fields;
    const inner = cause === undefined ? plainCause : this.decode(cause);
    const options = inner === undefined ? undefined : { cause: inner };
    const error: Error = Reflect.construct(Error, [message, options], CLASSES[kind]);
    Object.assign(error, own, { stack }, name === error.name ? {} : { name });
    this.#received.set(error, id);
    return error;
  }
}

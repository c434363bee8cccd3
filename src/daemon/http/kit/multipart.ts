/**
 * Reads `multipart/form-data` (RFC 7578) as a stream, so that no file is ever held in memory. The
 * platform's own parser would keep the whole form there.
 */
import { EventEmitter, once } from "node:events";
import type { Readable } from "node:stream";
import { Busboy } from "@fastify/busboy";

interface FormField {
  readonly name: string;
  /** Cut off after `MAX_FIELD_BYTES`. */
  readonly value: string;
  readonly isTruncated: boolean;
}

export interface FormFile {
  /** As the client gave it, which may be a path. Blank if the client gave none. */
  readonly fileName: string;
  /** Throws if the form ends or breaks within the file. */
  readonly content: AsyncGenerator<Uint8Array>;
}

export type FormPart = FormField | FormFile;

export type FormProblem = "content type" | "truncated" | "too long" | "too many parts";

export interface FormOptions {
  readonly contentType: string;
  /** Creates the error in the form of the caller's API. */
  readonly invalid: (problem: FormProblem, detail: string) => Error;
  /** Limit for everything before the content of the first file. */
  readonly maxBytesBeforeFile?: number;
  /**
   * A part with this name is a file even without a file name, as `curl -F 'file=<FILE'` sends it.
   */
  readonly fileField?: string;
}

export const MAX_FIELD_BYTES = 64 * 1024;
const LIMITS = { parts: 100_000, fieldSize: MAX_FIELD_BYTES, headerPairs: 100 } as const;

/** Browsers and `FormData` escape these characters in names, and no others. */
const unescapeName = (name: string): string =>
  name.replaceAll("%22", '"').replaceAll("%0D", "\r").replaceAll("%0A", "\n");

function createParser({ contentType, invalid, fileField }: FormOptions) {
  const fail = () => invalid("content type", "its content type is not multipart with a boundary");
  // Busboy would also read URL-encoded forms.
  if (!/^multipart\/form-data\b/i.test(contentType)) throw fail();
  try {
    const headers = { "content-type": contentType };
    const isPartAFile = (name?: string, type?: string, fileName?: string): boolean =>
      fileName !== undefined || type === "application/octet-stream" || (name ?? "") === fileField;
    return new Busboy({ headers, preservePath: true, limits: LIMITS, isPartAFile });
  } catch {
    throw fail();
  }
}

/**
 * Yields one part at a time. Asking for the next part discards the unread rest of a file. The
 * source stays open, also after an error: the caller decides how much more of it to read.
 * @throws the error of `options.invalid`, also when the source fails
 */
export async function* readForm(
  source: AsyncIterator<Uint8Array>,
  options: FormOptions,
): AsyncGenerator<FormPart, void> {
  const { invalid, maxBytesBeforeFile = Infinity } = options;
  const parser = createParser(options);
  const pending: (FormField | { fileName: string; stream: Readable })[] = [];
  const state: { lastFile?: Readable; failure?: Error; isEnded?: true } = {};
  const events = new EventEmitter();
  const notify = () => void events.emit("change");
  const fail = (problem: FormProblem, detail: string): void => {
    state.failure ??= invalid(problem, detail);
    // Busboy would end a truncated file as if it were complete.
    state.lastFile?.destroy(state.failure);
    notify();
  };
  const failTruncated = (error: unknown): void =>
    fail("truncated", error instanceof Error ? error.message : "it was cut off");

  parser.on("field", (name: string | undefined, value, _isNameTruncated, isTruncated) => {
    pending.push({ name: name ?? "", value, isTruncated });
    notify();
  });
  parser.on("file", (_name, stream, fileName: string | undefined) => {
    state.lastFile = stream.on("error", () => undefined);
    pending.push({ fileName: unescapeName(fileName ?? ""), stream });
    notify();
  });
  parser.on("partsLimit", () => fail("too many parts", `it has more than ${LIMITS.parts} parts`));
  parser.on("error", failTruncated);
  parser.on("finish", () => {
    state.isEnded = true;
    notify();
  });

  const isFeeding = () => state.failure === undefined;
  const feed = async (): Promise<void> => {
    for (let size = 0; isFeeding();) {
      const next = await source.next();
      if (!isFeeding()) return;
      if (next.done === true) return void parser.end();
      await new Promise((resolve) => parser.write(next.value, resolve));
      size += next.value.length;
      if (state.lastFile === undefined && size > maxBytesBeforeFile) {
        fail("too long", `it has more than ${maxBytesBeforeFile} bytes before its first file`);
      }
      // Busboy applies backpressure only within a file, so small parts would pile up in memory.
      while (pending.length > 0 && isFeeding()) await once(events, "change");
    }
  };
  feed().catch(failTruncated);

  async function* readFile(stream: Readable): AsyncGenerator<Uint8Array> {
    try {
      // The stream has to survive an early return, because the parser waits for its end.
      yield* stream.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Uint8Array>;
    } catch (error) {
      // Busboy emits an error of its own on a truncated file.
      throw state.failure ?? error;
    }
  }

  try {
    for (;;) {
      const part = pending.shift();
      if (part === undefined) {
        if (state.failure !== undefined) throw state.failure;
        if (state.isEnded === true) return;
        await once(events, "change");
        continue;
      }
      notify();
      if (!("stream" in part)) {
        yield part;
        continue;
      }
      const content = readFile(part.stream);
      yield { fileName: part.fileName, content };
      await content.return(undefined);
      for (const rest = readFile(part.stream); (await rest.next()).done !== true;);
    }
  } finally {
    // Stops the feeding, and ends a read of the file that is still waiting for data.
    fail("truncated", "it was closed before its end");
  }
}

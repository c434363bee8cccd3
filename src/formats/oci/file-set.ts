/**
 * Accesses the files of an image by name, in a folder or in an archive. The names come from the
 * image's documents. They are only looked up, never written.
 */
import { join } from "node:path";
import { openRegular, readRange, readSmallRange } from "./local-file.ts";

export interface ImageFile {
  readonly sizeBytes: number;
  /** Reads the whole file, at most 4 MiB. @throws AppError image_refused `document_too_large` */
  read(): Promise<Uint8Array>;
  /** Reads at most the first `length` bytes. */
  start(length: number): Promise<Uint8Array>;
  stream(signal?: AbortSignal): AsyncIterable<Uint8Array>;
}

export interface FileSet {
  /** @throws AppError image_not_found if the file does not exist */
  find(name: string): Promise<ImageFile>;
  close(): Promise<void>;
}

/** Files of a folder. Each read opens the file again, so nothing stays open. */
export class FolderFiles implements FileSet {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = folder;
  }

  async find(name: string): Promise<ImageFile> {
    const what = `${name} of the image folder`;
    const path = join(this.#folder, name);
    const handle = await openRegular(path, what);
    const sizeBytes = (await handle.stat().finally(() => handle.close())).size;
    async function* stream(range: { offset: number; sizeBytes: number }, signal?: AbortSignal) {
      const opened = await openRegular(path, what);
      try {
        yield* readRange(opened, range, signal);
      } finally {
        await opened.close();
      }
    }
    const collect = async (length: number): Promise<Uint8Array> => {
      const opened = await openRegular(path, what);
      try {
        return await readSmallRange(opened, { offset: 0, sizeBytes: length }, what);
      } finally {
        await opened.close();
      }
    };
    return {
      sizeBytes,
      read: async () => await collect(sizeBytes),
      start: async (length) => await collect(Math.min(length, sizeBytes)),
      stream: (signal) => stream({ offset: 0, sizeBytes }, signal),
    };
  }

  async close(): Promise<void> {
    // Nothing is open.
  }
}

/**
 * Parses tar archives in one synchronous pass without copying file data. Callers pass in bytes, and
 * receive entries and file bytes. Supports V7, ustar, GNU (long names, base-256 numbers, old sparse
 * files) and PAX (local and global headers, all three sparse formats). What Go's archive/tar reads
 * is read here with the same result. Everything else is refused with a reason. Invalid input never
 * causes anything but an AppError.
 */
import type { FileSink, TarHandler } from "./tar-entry.ts";
import type { LayerLimits } from "./limits.ts";
import type { ResolvedEntry } from "./tar-extensions.ts";
import type { SparseRegion } from "./sparse-map.ts";
import type { TarHeader } from "./tar-header.ts";
import { BLOCK_BYTES, hasValidChecksum, isZeroBlock, numberField } from "./tar-header.ts";
import { checkSparseMap, readOldSparse, SparseMapReader } from "./sparse-map.ts";
import { parseTarHeader } from "./tar-header.ts";
import { readableName, imageError } from "../image-error.ts";
import { TarExtensions } from "./tar-extensions.ts";

/** Meaning of the next bytes. */
type Mode = "header" | "extension" | "old-sparse" | "sparse-map" | "data" | "padding" | "end";

export class TarReader {
  readonly #handler: TarHandler;
  readonly #limits: LayerLimits;
  readonly #extensions: TarExtensions;
  #mode: Mode = "header";
  /** Collects a block that arrives in several pieces. */
  readonly #partial = Buffer.alloc(BLOCK_BYTES);
  #partialBytes = 0;
  #extensionType = "";
  #extension = Buffer.alloc(0);
  #extensionBytes = 0;
  /** Remaining bytes of data or extension, and of the padding after them. */
  #remaining = 0;
  #padding = 0;
  #sink: FileSink | undefined;
  #regions: SparseRegion[] | undefined;
  #region = 0;
  #regionBytes = 0;
  #logical = 0;
  #logicalSize = 0;
  #sparseHeader: TarHeader | undefined;
  #sparseSize = 0;
  #mapReader: SparseMapReader | undefined;
  #pending: ResolvedEntry | undefined;
  #zeroBlocks = 0;
  #headers = 0;

  constructor(handler: TarHandler, limits: LayerLimits) {
    this.#handler = handler;
    this.#limits = limits;
    this.#extensions = new TarExtensions(limits, handler.dropped);
  }

  /** @throws AppError image_refused; the reader can't be used afterwards */
  write(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      switch (this.#mode) {
        case "data":
          at = this.#takeData(chunk, at);
          break;
        case "padding":
          at = this.#takePadding(chunk, at);
          break;
        case "extension":
          at = this.#takeExtension(chunk, at);
          break;
        case "end":
          return;
        default:
          at = this.#takeBlock(chunk, at);
      }
    }
  }

  /**
   * Call this at the end of the archive. @throws AppError image_refused (truncated_tar, not_a_tar)
   */
  end(): void {
    // Some writers omit the padding after the last file, the zero blocks, or a part of them.
    if (this.#mode === "end" || this.#mode === "padding") return;
    const begun = this.#partial.subarray(0, this.#partialBytes);
    if (this.#mode === "header" && begun.every((byte) => byte === 0)) return;
    if (this.#headers === 0) throw imageError("not_a_tar", "the layer is not a tar archive");
    throw imageError("truncated_tar", "the layer's archive ends in the middle of an entry");
  }

  #takeBlock(chunk: Buffer, at: number): number {
    if (this.#partialBytes === 0 && chunk.length - at >= BLOCK_BYTES) {
      this.#block(chunk, at);
      return at + BLOCK_BYTES;
    }
    const take = Math.min(BLOCK_BYTES - this.#partialBytes, chunk.length - at);
    chunk.copy(this.#partial, this.#partialBytes, at, at + take);
    this.#partialBytes += take;
    if (this.#partialBytes === BLOCK_BYTES) {
      this.#partialBytes = 0;
      this.#block(this.#partial, 0);
    }
    return at + take;
  }

  #block(buffer: Buffer, at: number): void {
    if (this.#mode === "old-sparse") this.#oldSparseBlock(buffer, at);
    else if (this.#mode === "sparse-map") this.#sparseMapBlock(buffer, at);
    else this.#headerBlock(buffer, at);
  }

  #headerBlock(buffer: Buffer, at: number): void {
    if (buffer[at] === 0 && isZeroBlock(buffer, at)) {
      this.#zeroBlocks++;
      if (this.#zeroBlocks === 2) this.#mode = "end";
      return;
    }
    if (this.#zeroBlocks > 0 || !hasValidChecksum(buffer, at)) {
      throw this.#headers === 0
        ? imageError("not_a_tar", "the layer is not a tar archive")
        : imageError("bad_checksum", "a header in the layer's archive does not match its checksum");
    }
    this.#headers++;
    const header = parseTarHeader(buffer, at);
    if (TarExtensions.isExtension(header.type)) this.#startExtension(header);
    else if (header.type === "S") this.#startOldSparse(header, buffer, at);
    else if (header.type === "V") this.#skipLabel(header);
    else this.#startEntry(this.#extensions.resolve(header));
  }

  #startExtension(header: TarHeader): void {
    const long = header.type === "L" || header.type === "K";
    const limit = this.#limits.paxHeaderBytes;
    if (header.size < 0) throw imageError("bad_number", "an extended header has a negative size");
    if (header.size > limit) {
      throw imageError(
        long ? "name_too_long" : "pax_header_too_large",
        `an extended header in the layer is longer than ${limit} bytes`,
      );
    }
    this.#extensionType = header.type;
    this.#extension = Buffer.alloc(header.size);
    this.#extensionBytes = 0;
    this.#mode = "extension";
    this.#padding = -header.size & (BLOCK_BYTES - 1);
    if (header.size === 0) this.#endExtension();
  }

  #takeExtension(chunk: Buffer, at: number): number {
    const take = Math.min(this.#extension.length - this.#extensionBytes, chunk.length - at);
    chunk.copy(this.#extension, this.#extensionBytes, at, at + take);
    this.#extensionBytes += take;
    if (this.#extensionBytes === this.#extension.length) this.#endExtension();
    return at + take;
  }

  #endExtension(): void {
    this.#extensions.take(this.#extensionType, this.#extension);
    this.#mode = this.#padding > 0 ? "padding" : "header";
  }

  #startOldSparse(header: TarHeader, buffer: Buffer, at: number): void {
    this.#sparseHeader = header;
    this.#sparseSize = numberField(buffer, at + 483, 12, "real size", header.name);
    this.#regions = [];
    readOldSparse(buffer, at + 386, 4, this.#regions, header.name);
    if (buffer[at + 482] !== 0) this.#mode = "old-sparse";
    else this.#endOldSparse();
  }

  #oldSparseBlock(buffer: Buffer, at: number): void {
    const name = this.#sparseHeader?.name ?? "";
    const regions = (this.#regions ??= []);
    if (regions.length * 24 > this.#limits.paxHeaderBytes) {
      throw imageError("bad_sparse_map", "a sparse map in the layer is longer than the limit", {
        path: name,
      });
    }
    readOldSparse(buffer, at, 21, regions, name);
    if (buffer[at + 504] === 0) this.#endOldSparse();
  }

  #endOldSparse(): void {
    const header = this.#sparseHeader;
    if (header === undefined) return;
    const resolved = this.#extensions.resolve(header);
    if (this.#sparseSize < 0 || this.#sparseSize > this.#limits.fileBytes) {
      const path = header.name;
      throw imageError("bad_sparse_map", "a sparse layer entry has no usable size", { path });
    }
    const entry = { ...resolved.entry, sizeBytes: this.#sparseSize };
    this.#startData({ ...resolved, entry }, resolved.archivedBytes, this.#regions);
  }

  /** GNU tar begins an archive with its label, if it has one. */
  #skipLabel(header: TarHeader): void {
    const { entry, archivedBytes } = this.#extensions.resolve({ ...header, type: "0" });
    this.#handler.dropped.add("labels", () => readableName(entry.name));
    this.#takeFrom(undefined, entry.sizeBytes, archivedBytes);
  }

  #startEntry(resolved: ResolvedEntry): void {
    if (resolved.sparse === "in-data") {
      this.#pending = resolved;
      this.#mapReader = new SparseMapReader(this.#limits.paxHeaderBytes, resolved.entry.name);
      this.#mode = "sparse-map";
      return;
    }
    this.#startData(resolved, resolved.archivedBytes, resolved.sparse);
  }

  #sparseMapBlock(buffer: Buffer, at: number): void {
    const [pending, mapReader] = [this.#pending, this.#mapReader];
    if (pending === undefined || mapReader === undefined) return;
    const regions = mapReader.block(buffer, at);
    if (mapReader.bytes > pending.archivedBytes) {
      const path = pending.entry.name;
      throw imageError("bad_sparse_map", "a sparse map exceeds its entry's data", { path });
    }
    if (regions === undefined) return;
    this.#mapReader = this.#pending = undefined;
    this.#startData(pending, pending.archivedBytes - mapReader.bytes, regions);
  }

  #startData(
    { entry }: ResolvedEntry,
    archivedBytes: number,
    regions: SparseRegion[] | undefined,
  ): void {
    if (regions !== undefined) {
      checkSparseMap(regions, entry.sizeBytes, archivedBytes, entry.name);
    }
    this.#regions = regions;
    this.#takeFrom(this.#handler.entry(entry), entry.sizeBytes, archivedBytes);
  }

  #takeFrom(sink: FileSink | undefined, sizeBytes: number, archivedBytes: number): void {
    this.#sink = sink;
    this.#region = this.#regionBytes = this.#logical = 0;
    this.#logicalSize = sizeBytes;
    this.#remaining = archivedBytes;
    this.#padding = (BLOCK_BYTES - (archivedBytes % BLOCK_BYTES)) % BLOCK_BYTES;
    this.#mode = "data";
    if (archivedBytes === 0) this.#endData();
  }

  #takeData(chunk: Buffer, at: number): number {
    const take = Math.min(this.#remaining, chunk.length - at);
    const whole = at === 0 && take === chunk.length;
    if (this.#regions === undefined) {
      this.#sink?.write(whole ? chunk : chunk.subarray(at, at + take));
    } else this.#takeSparse(chunk.subarray(at, at + take), this.#regions);
    this.#remaining -= take;
    if (this.#remaining === 0) this.#endData();
    return at + take;
  }

  #takeSparse(bytes: Buffer, regions: readonly SparseRegion[]): void {
    for (let at = 0; at < bytes.length;) {
      const region = regions[this.#region] as SparseRegion;
      const left = region.length - this.#regionBytes;
      if (left === 0) {
        this.#region++;
        this.#regionBytes = 0;
        continue;
      }
      const start = region.offset + this.#regionBytes;
      if (start > this.#logical) this.#sink?.skip(start - this.#logical);
      const take = Math.min(left, bytes.length - at);
      this.#sink?.write(bytes.subarray(at, at + take));
      this.#regionBytes += take;
      this.#logical = start + take;
      at += take;
    }
  }

  #endData(): void {
    if (this.#regions !== undefined && this.#logicalSize > this.#logical) {
      this.#sink?.skip(this.#logicalSize - this.#logical);
    }
    this.#sink?.end();
    this.#sink = this.#regions = undefined;
    this.#mode = this.#padding > 0 ? "padding" : "header";
  }

  #takePadding(chunk: Buffer, at: number): number {
    const take = Math.min(this.#padding, chunk.length - at);
    this.#padding -= take;
    if (this.#padding === 0) this.#mode = "header";
    return at + take;
  }
}

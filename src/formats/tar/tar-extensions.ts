/**
 * Collects extended headers for the next entry: GNU long name and link (L, K), PAX (x, and X of
 * Solaris) and global PAX (g). Several headers have the same precedence as in Go's archive/tar, so
 * this reader sees the same entries as docker, skopeo and umoci.
 */
import type { TarEntry, TarEntryKind } from "./tar-entry.ts";
import type { Dropped } from "./dropped.ts";
import type { LayerLimits } from "./limits.ts";
import type { PaxHeader } from "./pax-header.ts";
import type { SparseRegion } from "./sparse-map.ts";
import type { TarHeader } from "./tar-header.ts";
import { fitAttributes } from "../ext4/xattr.ts";
import { readableName, imageError } from "../image-error.ts";
import { parsePaxHeader, parsePaxNumber, parsePaxTime } from "./pax-header.ts";
import { pairSparse } from "./sparse-map.ts";

const ID_MAX = 0xfffffffe;
/** The number that chown ignores. */
const NO_ID = 0xffffffff;

/** An entry with the information for reading its data. */
export interface ResolvedEntry {
  readonly entry: TarEntry;
  /** Size in the archive without padding. */
  readonly archivedBytes: number;
  /** PAX sparse regions, or "in-data" if the map (version 1.0) precedes the data. */
  readonly sparse: SparseRegion[] | "in-data" | undefined;
}

const KINDS: Readonly<Record<string, TarEntryKind>> = {
  "0": "file",
  "\0": "file",
  "7": "file",
  S: "file",
  "1": "hardlink",
  "2": "symlink",
  "3": "chardev",
  "4": "blockdev",
  "5": "directory",
  // A directory of an incremental backup (GNU), with a list of its names as data.
  D: "directory",
  "6": "fifo",
};

/** Fields from PAX records. Later records replace earlier ones. */
interface PaxFields {
  path?: string;
  linkpath?: string;
  size?: number;
  uid?: number;
  gid?: number;
  mtime?: { seconds: number; nanoseconds: number };
  xattrs?: Map<string, Uint8Array>;
  /** Names of attributes that are left out. */
  foreign?: string[];
  sparseVersion?: string;
  sparseName?: string;
  sparseSize?: number;
  sparseNumbers?: string[];
}

export class TarExtensions {
  #longName: string | undefined;
  #longLink: string | undefined;
  #local: PaxHeader | undefined;
  readonly #global = new Map<string, string>();
  readonly #limits: LayerLimits;
  readonly #dropped: Dropped;

  constructor(limits: LayerLimits, dropped: Dropped) {
    this.#limits = limits;
    this.#dropped = dropped;
  }

  static isExtension(type: string): boolean {
    return type === "x" || type === "g" || type === "L" || type === "K" || type === "X";
  }

  /** Processes the complete content of an extended header. */
  take(type: string, content: Buffer): void {
    if (type === "g") this.#takeGlobal(parsePaxHeader(content));
    else if (type === "L") this.#longName = longText(content);
    else if (type === "K") this.#longLink = longText(content);
    else this.#local = parsePaxHeader(content);
  }

  #takeGlobal(header: PaxHeader): void {
    for (const [key, value] of header.records) {
      // There is no legitimate use for a name or size that applies to all following entries.
      if (/^(path|linkpath|size|GNU\.sparse\..*)$/.test(key)) {
        this.#dropped.add("names", () => `${key}=${readableName(value)}`);
      } else if (value === "") this.#global.delete(key);
      else this.#global.set(key, value);
    }
  }

  /** Combines a header with the pending extended headers, and clears them. */
  resolve(header: TarHeader): ResolvedEntry {
    const pax = this.#paxFields(header.name);
    const name = pax.sparseName ?? this.#longName ?? pax.path ?? header.name;
    const linkName = this.#longLink ?? pax.linkpath ?? header.linkName;
    this.#longName = this.#longLink = this.#local = undefined;
    let kind = KINDS[header.type];
    if (kind === undefined) {
      throw imageError(
        "unsupported_entry_type",
        `the layer has an entry of the unknown type ${JSON.stringify(header.type)}`,
        { path: name },
      );
    }
    // Only the V7 format marks directories by a trailing slash alone.
    if (header.type === "\0" && name.endsWith("/")) kind = "directory";
    const archivedBytes = archivedSize(header, pax.size, kind, name);
    const sparse = readSparseMap(pax, kind, name);
    const sizeBytes = sparse === undefined ? archivedBytes : pax.sparseSize;
    if (sizeBytes === undefined || sizeBytes > this.#limits.fileBytes) {
      throw imageError("bad_sparse_map", "a sparse layer entry has no usable size", { path: name });
    }
    const entry: TarEntry = {
      kind,
      name,
      linkName: kind === "hardlink" || kind === "symlink" ? linkName : "",
      mode: header.mode & 0o7777,
      uid: this.#owner(pax.uid ?? header.uid, "uid", name),
      gid: this.#owner(pax.gid ?? header.gid, "gid", name),
      mtimeSeconds: pax.mtime?.seconds ?? header.mtime,
      mtimeNanoseconds: pax.mtime?.nanoseconds ?? 0,
      sizeBytes: kind === "file" ? sizeBytes : 0,
      deviceMajor: header.deviceMajor,
      deviceMinor: header.deviceMinor,
      xattrs: this.#xattrs(pax, name),
    };
    checkDevice(entry);
    return { entry, archivedBytes, sparse };
  }

  /** Some writers store ids above 2^31 as negative numbers. */
  #owner(id: number, field: string, path: string): number {
    const unsigned = id < 0 && id >= -(2 ** 31) ? id + 2 ** 32 : id;
    if (unsigned >= 0 && unsigned <= ID_MAX) return unsigned;
    if (unsigned !== NO_ID) {
      throw imageError("bad_number", `the ${field} of a layer entry is out of range`, { path });
    }
    this.#dropped.add("owners", () => readableName(path));
    return 0;
  }

  #xattrs({ xattrs, foreign = [] }: PaxFields, path: string): ReadonlyMap<string, Uint8Array> {
    const of = (attribute: string) => () => readableName(`${attribute} of ${path}`);
    for (const attribute of foreign) this.#dropped.add("attributes", of(attribute));
    if (xattrs === undefined) return NO_XATTRS;
    const { kept, unfit } = fitAttributes(xattrs);
    for (const attribute of unfit) this.#dropped.add("unfitAttributes", of(attribute));
    return kept;
  }

  #paxFields(path: string): PaxFields {
    const fields: PaxFields = {};
    for (const [key, value] of this.#global) this.#applyRecord(fields, key, value, path);
    for (const [key, value] of this.#local?.records ?? []) {
      this.#applyRecord(fields, key, value, path);
    }
    return fields;
  }

  #applyRecord(fields: PaxFields, key: string, value: string, path: string): void {
    const number = (from = 0): number => {
      const parsed = parsePaxNumber(value.slice(from));
      if (parsed === undefined) throw badRecord(key, path);
      return parsed;
    };
    switch (key) {
      case "path":
      case "linkpath":
        // An empty value cancels the record (POSIX pax).
        fields[key] = value === "" ? undefined : value;
        return;
      case "size":
        fields.size = value === "" ? undefined : number();
        return;
      case "uid":
      case "gid":
        fields[key] = value === "" ? undefined : value.startsWith("-") ? -number(1) : number();
        return;
      case "mtime":
        fields.mtime = value === "" ? undefined : parsePaxTime(value);
        if (value !== "" && fields.mtime === undefined) {
          this.#dropped.add("times", () => readableName(`${value} of ${path}`));
        }
        return;
      case "GNU.sparse.major":
        fields.sparseVersion = `${value}.`;
        return;
      case "GNU.sparse.minor":
        fields.sparseVersion = `${fields.sparseVersion ?? ""}${value}`;
        return;
      case "GNU.sparse.name":
        fields.sparseName = value;
        return;
      case "GNU.sparse.size":
      case "GNU.sparse.realsize":
        fields.sparseSize = number();
        return;
      case "GNU.sparse.offset":
      case "GNU.sparse.numbytes":
        (fields.sparseNumbers ??= []).push(value);
        return;
      case "GNU.sparse.map":
        fields.sparseNumbers = value === "" ? [] : value.split(",");
        return;
      default:
        if (key.startsWith("SCHILY.xattr.")) {
          const bytes = Buffer.from(value, "latin1");
          addXattr(fields, key.slice(13), bytes);
        } else if (key.startsWith("LIBARCHIVE.xattr.")) {
          const bytes = Buffer.from(value, "base64");
          addXattr(fields, percentDecoded(key.slice(17)), bytes);
        }
    }
  }
}

/**
 * Attributes that ext4 has. macOS, btrfs, CIFS and others have more. Those of overlayfs describe
 * the build host's layers, and would hide files from an overlay that a sandbox mounts.
 */
const KNOWN_XATTR =
  /^(?:(?:user|trusted|security)\.(?!overlay\.)[^]{1,255}|system\.posix_acl_(?:access|default))$/;

function addXattr(fields: PaxFields, name: string, value: Buffer): void {
  // Labels of the build host don't belong into an image. umoci drops them as well.
  if (name === "security.selinux" || !KNOWN_XATTR.test(name)) (fields.foreign ??= []).push(name);
  else (fields.xattrs ??= new Map()).set(name, value);
}

const NO_XATTRS: ReadonlyMap<string, Uint8Array> = new Map();

function longText(content: Buffer): string {
  const nul = content.indexOf(0);
  return content.toString("latin1", 0, nul < 0 ? content.length : nul);
}

const badRecord = (key: string, path: string) =>
  imageError("bad_pax_record", `the extended header ${key} of a layer entry is malformed`, {
    path,
  });

function percentDecoded(text: string): string {
  return text.replace(/%([0-9A-Fa-f]{2})/g, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
}

/**
 * Returns the number of data bytes after the header. A PAX size replaces the plain one. Links,
 * devices and directories have no data, whatever size they state.
 */
function archivedSize(
  header: TarHeader,
  paxSize: number | undefined,
  kind: TarEntryKind,
  path: string,
): number {
  if (kind !== "file" && header.type !== "D") return 0;
  const size = paxSize ?? header.size;
  if (size < 0) throw imageError("bad_number", "a layer entry has a negative size", { path });
  return size;
}

function readSparseMap(
  pax: PaxFields,
  kind: TarEntryKind,
  path: string,
): SparseRegion[] | "in-data" | undefined {
  if (kind !== "file") return undefined;
  if (pax.sparseVersion === "1.0") return "in-data";
  if (pax.sparseVersion !== undefined && !/^0\.[01]$/.test(pax.sparseVersion)) {
    throw imageError("bad_sparse_map", "a sparse layer entry has an unknown version", { path });
  }
  return pax.sparseNumbers === undefined ? undefined : pairSparse(pax.sparseNumbers, path);
}

/** Linux has 12 bits for the major number and 20 for the minor one. */
function checkDevice({ deviceMajor, deviceMinor, name }: TarEntry): void {
  const fits = deviceMajor >= 0 && deviceMajor < 1 << 12;
  if (fits && deviceMinor >= 0 && deviceMinor < 1 << 20) return;
  throw imageError("bad_number", "a device number of the layer is out of range", { path: name });
}

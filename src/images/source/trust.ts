/**
 * Certificates for connections to registries: those of the operator's file, of the system, and of
 * the folders that docker and podman have for each registry. Files are read at each pull.
 */
import { X509Certificate } from "node:crypto";
import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { createSecureContext, rootCertificates } from "node:tls";
import type { SecureContext } from "node:tls";
import { decodeText } from "../../domain/index.ts";
import type { Log } from "../../domain/index.ts";
import { parseCertificates, readCertificates, toPem } from "../../system/certificates.ts";

export interface TrustPaths {
  /** File of the operator, which must have certificates. */
  readonly caFile?: string | undefined;
  /** `ca_file`, and the files of the system. Those that do not exist are skipped. */
  readonly systemFiles: readonly string[];
  /** Folders with a folder for each `host[:port]`, as docker has them in `/etc/docker/certs.d`. */
  readonly hostDirs: readonly string[];
}

const BLOCK = /-----BEGIN ((?:X509 |TRUSTED )?CERTIFICATE)-----[\s\S]+?-----END \1-----/g;
interface Pair {
  readonly cert: string;
  readonly key: string;
}

export class TrustStore {
  readonly #paths: TrustPaths;
  readonly #log: Pick<Log, "warn">;
  /** Certificates of the system's files, which rarely change and are long, by path and time. */
  readonly #system = new Map<string, { stamp: string; found: readonly string[] }>();
  /** The latest context: creating a context takes 50 ms. */
  #made: { key: string; context: SecureContext } | undefined;

  constructor(paths: TrustPaths, log: Pick<Log, "warn">) {
    this.#paths = paths;
    this.#log = log;
  }

  /**
   * Returns undefined if the certificates of Node.js are enough.
   * @throws AppError config_invalid for the operator's file
   */
  async contextFor(host: string, withClientPair = true): Promise<SecureContext | undefined> {
    const { hostDirs } = this.#paths;
    const general = await this.listExtra();
    const folders = await Promise.all(hostDirs.map((dir) => this.#folder(join(dir, host))));
    const all = [...general, ...folders.flatMap(({ ca }) => ca)];
    const extra = [...new Set(all)];
    const pair = folders.find((folder) => withClientPair && folder.pair !== undefined)?.pair;
    if (extra.length === 0 && pair === undefined) return undefined;
    const key = JSON.stringify([extra, pair]);
    if (this.#made?.key !== key) {
      const ca = [...rootCertificates, ...extra];
      this.#made = { key, context: createSecureContext({ ca, ...pair }) };
    }
    return this.#made.context;
  }

  /** Lists the authorities for all hosts that Node.js lacks. @throws AppError as `contextFor` */
  async listExtra(): Promise<string[]> {
    const { caFile, systemFiles } = this.#paths;
    const own = caFile === undefined ? [] : await readCertificates("registry_ca_file", caFile);
    const system = await Promise.all(systemFiles.map((file) => this.#systemFile(file)));
    return [...own, ...system.flat()];
  }

  /** Returns the certificates that Node.js does not have. */
  async #systemFile(path: string): Promise<readonly string[]> {
    try {
      const { mtimeMs, size } = await stat(path);
      const stamp = `${mtimeMs} ${size}`;
      const known = this.#system.get(path);
      if (known?.stamp === stamp) return known.found;
      const usual = new Set(rootCertificates.map(compact));
      const blocks = toPem(await readFile(path), path, "config_invalid").match(BLOCK) ?? [];
      const found = blocks.filter((block) => !usual.has(compact(block)) && isReadable(block));
      this.#system.set(path, { stamp, found });
      return found;
    } catch {
      return [];
    }
  }

  /** Reads `*.crt` as authorities, and `*.cert` with `*.key` as this client's certificate. */
  async #folder(dir: string): Promise<{ ca: string[]; pair?: Pair }> {
    const names = await readdir(dir).catch(() => []);
    const read = async (name: string) => {
      const path = join(dir, name);
      try {
        const bytes = await readFile(path);
        return name.endsWith(".key")
          ? [decodeText(bytes, path)]
          : parseCertificates(bytes, path, "config_invalid");
      } catch (err) {
        this.#log.warn("a file for a registry's certificate cannot be read", { path, err });
        return [];
      }
    };
    const authorities = names.filter((name) => name.endsWith(".crt")).sort();
    const ca = (await Promise.all(authorities.map(read))).flat();
    const own = names.filter((name) => name.endsWith(".cert")).sort()[0];
    if (own === undefined) return { ca };
    const cert = (await read(own)).join("");
    const key = (await read(own.replace(/cert$/, "key"))).join("");
    return cert === "" || key === "" ? { ca } : { ca, pair: { cert, key } };
  }
}

const compact = (pem: string): string => pem.replace(/\s/g, "");

function isReadable(pem: string): boolean {
  try {
    new X509Certificate(pem);
    return true;
  } catch {
    return false;
  }
}

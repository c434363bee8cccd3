/**
 * Collects the files of a debug bundle. A file that fails or hangs is noted, and the others are
 * still collected.
 */
import { errorText, withTimeLimit, type Clock } from "../../domain/index.ts";
import type { LoadedConfig } from "../host/config.ts";
import { jsonText } from "./fields.ts";
import { folderFacts, hostFacts } from "./host-facts.ts";
import { configText } from "./settings.ts";
import type { CleanText } from "./texts.ts";

/** A dead disk or member may never respond. */
const FILE_MS = 15_000;

interface Host {
  readonly version: string;
  readonly environment: NodeJS.ProcessEnv;
  readonly dataDir: string;
  readonly loaded: LoadedConfig | undefined;
}

export class DebugFiles {
  readonly files: Record<string, string> = {};
  /** The reason for each missing file. */
  readonly missing: string[] = [];
  readonly #clock: Pick<Clock, "after">;
  readonly #clean: CleanText;

  constructor(clock: Pick<Clock, "after">, clean: CleanText) {
    this.#clock = clock;
    this.#clean = clean;
  }

  note(name: string, error: unknown): void {
    this.missing.push(`${name}: ${this.#clean(errorText(error))}`);
  }

  /** @param read gives text, or a value for JSON, from which it has removed the secrets */
  async add(name: string, read: () => unknown): Promise<void> {
    const limit = { clock: this.#clock, ms: FILE_MS, toError: () => new Error("it took too long") };
    try {
      const content = await withTimeLimit(Promise.resolve(read()), limit);
      this.files[name] = typeof content === "string" ? content : jsonText(content);
    } catch (error) {
      this.note(name, error);
    }
  }

  /** Adds the files that need no running daemon. */
  async addHost({ version, environment, dataDir, loaded }: Host): Promise<void> {
    await this.add("host.json", () => hostFacts(version, environment));
    await this.add("data-folder.json", () => folderFacts(dataDir));
    if (loaded !== undefined) await this.add("config.toml", () => configText(loaded));
  }
}

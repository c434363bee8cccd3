/** The port of the saved states from which conversions of images continue. */
import type { LayerState } from "../image/image-ports.ts";

/** Also keeps a key that another member has sent from naming another file. */
export const LAYER_KEY = /^[0-9a-f]{32}$/;

export interface LayerStateUse {
  /**
   * @param isListed true if a stored artifact lists the keys now. Otherwise their states stay for a
   * while, so that another attempt continues from them.
   */
  end(isListed: boolean): void;
}

/** A state stays as long as a packed image on this node lists its key among its `parts`. */
export interface LayerStateStore {
  /** Keeps the states with these keys, also those that are saved later, until the use ends. */
  use(keys: readonly string[]): LayerStateUse;
  /** Undefined if the state is missing or cannot be read. Its chunks are not checked. */
  read(key: string): Promise<LayerState | undefined>;
  /** Call it during a use of the key, and while a session protects the state's chunks. */
  save(key: string, state: LayerState): Promise<void>;
  remove(key: string): Promise<void>;
}

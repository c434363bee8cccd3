import type { LayerEntry } from "./oci-layout.mjs";

/** Uncompressed if the two digests are equal. */
export type RegistryLayer = {
  readonly digest: string;
  readonly diffId: string;
  readonly size: number;
} & ({ readonly bytes: Buffer } | { readonly file: string });

export interface CountingRegistry {
  readonly sentBytes: number;
  add(name: string, layers: readonly RegistryLayer[]): string;
  stop(): void;
}

export function makeLayer(entries: LayerEntry[], level?: number): Promise<RegistryLayer>;
export function startCountingRegistry(): Promise<CountingRegistry>;

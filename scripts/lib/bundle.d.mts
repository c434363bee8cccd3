export const ENTRIES: readonly string[];
export const APART_PACKAGES: readonly string[];
export function bundle(entries: readonly string[], folder: string): Promise<string[]>;
export const ASSETS: Readonly<Record<string, string>>;

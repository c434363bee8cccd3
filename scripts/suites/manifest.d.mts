export interface Entry {
  /** The path of a test file, or of a program followed by its arguments. */
  readonly name: string;
  readonly suite: string;
  readonly slice: number | undefined;
  readonly seconds: number;
  readonly needs: readonly string[];
  readonly sources: readonly string[];
}
export function readManifest(): Entry[];
export function isTestFile(entry: Entry): boolean;

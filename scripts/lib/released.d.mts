export type Release = "b0686d1" | "f9e846cc" | "799d1cc9" | "19376bf9" | "df53355a" | "1db22f29";
export const RELEASES: readonly Release[];
export function buildReleased(release: Release): Promise<string>;

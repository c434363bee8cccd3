export function assembleDebianImage(
  name: string,
  packages: readonly string[],
  setup?: string,
): Promise<string>;
